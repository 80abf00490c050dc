package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-go/holdfast/tracing"
)

// printTraces prints the span tree of each HTTP request.
func printTraces(out io.Writer, spans []sdktrace.ReadOnlySpan) {
	slices.SortStableFunc(spans, func(a, b sdktrace.ReadOnlySpan) int { return a.StartTime().Compare(b.StartTime()) })
	for _, span := range spans {
		if span.SpanKind() == trace.SpanKindServer {
			printTree(out, spans, span, "", "")
		}
	}
}

// printTree prints span after branch, and its descendants after indent.
func printTree(out io.Writer, spans []sdktrace.ReadOnlySpan, span sdktrace.ReadOnlySpan, branch, indent string) {
	milliseconds := float64(span.EndTime().Sub(span.StartTime())) / float64(time.Millisecond)
	line := fmt.Sprintf("%-22s %6.1f ms  %s", branch+span.Name(), milliseconds, summary(span))
	fmt.Fprintln(out, strings.TrimRight(line, " "))
	if span.SpanKind() == trace.SpanKindClient {
		return // a command's children are the handshake of a new connection
	}
	children := slices.DeleteFunc(slices.Clone(spans), func(s sdktrace.ReadOnlySpan) bool {
		return s.Parent().SpanID() != span.SpanContext().SpanID()
	})
	for i, child := range children {
		if i < len(children)-1 {
			printTree(out, spans, child, indent+"├─ ", indent+"│  ")
		} else {
			printTree(out, spans, child, indent+"└─ ", indent+"   ")
		}
	}
}

// summary returns the span's outcome, events and error, if it has any.
func summary(span sdktrace.ReadOnlySpan) string {
	var parts []string
	for _, event := range span.Events() {
		parts = append(parts, event.Name)
	}
	for _, a := range span.Attributes() {
		if a.Key == tracing.AttrOutcome || a.Key == "db.response.status_code" {
			parts = append(parts, a.Value.AsString())
		}
	}
	if span.Status().Code == codes.Error {
		parts = append(parts, "error: "+span.Status().Description)
	}
	return strings.Join(parts, ", ")
}
