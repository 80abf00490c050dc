// Package dashboard_test runs the queries of docs/grafana.json and of docs/observability.md as Prometheus
// does, on what it would scrape of a program that locks.
package dashboard_test

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/prometheus/prometheus/promql/parser"
)

// A query stands somewhere: in a panel of the dashboard, or below a sentence of the page.
type query struct{ where, text string }

// A board is what this test reads of the dashboard.
type board struct {
	Templating struct {
		List []struct{ Name, Definition string }
	}
	Panels []struct {
		Title   string
		Targets []struct{ RefID, Expr string }
	}
}

func readBoard(t *testing.T) (b board) {
	t.Helper()
	if err := json.Unmarshal(read(t, "grafana.json"), &b); err != nil {
		t.Fatal(err)
	}
	return b
}

func read(t *testing.T, page string) []byte {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// Grafana's types have every field of the file, and the file every field that they need.
func TestTheDashboardIsOneForGrafana(t *testing.T) {
	plugins.RegisterDefaultPlugins()
	//lint:ignore SA1019 the newer schema is none for Grafana 12 and older
	err := new(dashboard.Dashboard).UnmarshalJSONStrict(read(t, "grafana.json"))
	if err != nil && err.Error() != "" { // an empty list of errors comes back as an error too
		t.Error(err)
	}
}

// allLocks is what Grafana puts in place of variables when nothing is chosen.
var allLocks = strings.NewReplacer("$__rate_interval", "1m", "$__range", "1h", "$lock", ".*", "$job", ".*")

func panels(t *testing.T) (all []query) {
	t.Helper()
	for _, p := range readBoard(t).Panels {
		for _, target := range p.Targets {
			all = append(all, query{p.Title + " " + target.RefID, allLocks.Replace(target.Expr)})
		}
	}
	return all
}

func alerts(t *testing.T) (all []query) {
	t.Helper()
	blocks := strings.Split(string(read(t, "observability.md")), "\n```promql\n")
	for i, block := range blocks[1:] {
		before := strings.TrimSpace(blocks[i])
		what, _, _ := strings.Cut(before[strings.LastIndex(before, "\n")+1:], ":")
		expression, _, _ := strings.Cut(block, "```")
		all = append(all, query{what, expression})
	}
	return all
}

// An alert speaks when there is a reason, and only then.
func TestAlertsTellABadDayFromAGoodOne(t *testing.T) {
	good, bad := goodDay(t), badDay(t)
	for _, q := range alerts(t) {
		t.Run(q.where, func(t *testing.T) {
			bad.names(t, q.text)
			if len(bad.minutes(t, q.text)) == 0 {
				t.Errorf("silent on the bad day:\n%s", q.text)
			}
			if at := good.minutes(t, q.text); len(at) > 0 {
				t.Errorf("on the good day it speaks %d times, first %v after the start:\n%s", len(at), at[0], q.text)
			}
		})
	}
}

// The bad day reaches the SDK's limit. This one reaches only the client's.
func TestTheOverflowQueriesCoverTheClientsNameLimit(t *testing.T) {
	d := scrapeWhile(t, 0, func(p program) {
		for i := range 1000 {
			if err := p.CountDownLatch(fmt.Sprint("run:", i)).Wait(p.Context()); err != nil {
				p.Error(err)
			}
		}
		p.work("orders", time.Now().Add(2*time.Minute))
	})
	checked := 0
	for _, q := range append(alerts(t), panels(t)...) {
		if strings.HasPrefix(q.where, "Cardinality overflow") {
			if checked++; len(d.minutes(t, q.text)) == 0 {
				t.Errorf("%s: got no data, want some:\n%s", q.where, q.text)
			}
		}
	}
	if checked != 2 {
		t.Errorf("got %d overflow queries, want the alert and the panel", checked)
	}
}

func TestThePanelsShowWhatThereIs(t *testing.T) {
	bad := badDay(t)
	shown := map[string]bool{}
	for _, q := range panels(t) {
		t.Run(q.where, func(t *testing.T) {
			for _, metric := range bad.names(t, q.text) {
				shown[metric] = true
			}
			if len(bad.minutes(t, q.text)) == 0 {
				t.Errorf("no data in all the day:\n%s", q.text)
			}
		})
	}
	for _, s := range bad.series {
		metric := s.Metric.Get("__name__")
		family := strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(metric, "_bucket"), "_sum"), "_count")
		if strings.HasPrefix(metric, "holdfast_") && !shown[metric] && !shown[family+"_bucket"] {
			t.Errorf("%s is on no panel", metric)
			shown[metric] = true // once is enough
		}
	}
}

// The values to choose from are those of a label.
func TestTheVariablesHaveValues(t *testing.T) {
	bad := badDay(t)
	labelValues := regexp.MustCompile(`^label_values\((.+), (\w+)\)$`)
	for _, v := range readBoard(t).Templating.List {
		if v.Name == "datasource" {
			continue
		}
		parts := labelValues.FindStringSubmatch(v.Definition)
		if parts == nil {
			t.Fatalf("%s: got %q, want label_values(…)", v.Name, v.Definition)
		}
		bad.names(t, "count by ("+parts[2]+") ("+allLocks.Replace(parts[1])+")")
	}
}

// names are the metrics that a query names. It fails for a metric or a label that was never scraped.
func (d *day) names(t *testing.T, text string) (metrics []string) {
	t.Helper()
	expression, err := parser.NewParser(parser.Options{}).ParseExpr(text)
	if err != nil {
		t.Fatalf("%v:\n%s", err, text)
	}
	parser.Inspect(expression, func(node parser.Node, above []parser.Node) error {
		selector, ok := node.(*parser.VectorSelector)
		if !ok {
			return nil
		}
		var used []string
		for _, m := range selector.LabelMatchers {
			used = append(used, m.Name)
		}
		for _, node := range above {
			if sum, ok := node.(*parser.AggregateExpr); ok {
				used = append(used, sum.Grouping...)
			}
		}
		has := d.labelsOf(selector.Name)
		for _, label := range used {
			if !has[label] {
				t.Errorf("%s{%s} was never scraped", selector.Name, label)
			}
		}
		metrics = append(metrics, selector.Name)
		return nil
	})
	return metrics
}
