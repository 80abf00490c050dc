package main

import (
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/examples/internal/outage"
	"github.com/holdfast-go/holdfast/holdfasttest"
)

func TestMain(m *testing.M) {
	log.SetOutput(io.Discard) // the sample logs each outage
	os.Exit(m.Run())
}

// A provider is a RoundTripper that runs a function instead of sending the request.
type provider func(context.Context) error

func (p provider) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, p(r.Context())
}

func succeed(context.Context) error { return nil }

type body struct {
	io.Reader
	closed bool
}

func (b *body) Close() error {
	b.closed = true
	return nil
}

// post sends a request with a deadline through rt, and returns its body and the error.
func post(t *testing.T, rt http.RoundTripper, timeout time.Duration) (*body, error) {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	b := &body{Reader: strings.NewReader("order")}
	_, err := rt.RoundTrip(httptest.NewRequestWithContext(ctx, http.MethodPost, "/", b))
	return b, err
}

// A permit cannot be lost, so only an outage before the request affects it.
func TestTransportSendsNothingWithoutRedis(t *testing.T) {
	outage.RunWithoutHold(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		b, err := post(t, transport{s.Client.RateLimiter("rate:provider", 1, time.Second), provider(s.Work)}, 5*time.Second)
		if want := outage.WantError(when); !errors.Is(err, want) || b.closed != (want != nil) {
			t.Errorf("got %v and closed=%v, want %v and a closed body only after an error", err, b.closed, want)
		}
	})
}

func TestTransportWaitsOnlyIfTheDeadlineCanBeMet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := transport{holdfasttest.NewClient(t).RateLimiter("rate:provider", 1, time.Minute), provider(succeed)}
		for i, want := range []struct {
			timeout, took time.Duration
			err           error
		}{{time.Second, 0, nil}, {30 * time.Second, 0, holdfast.ErrNotAcquired}, {time.Hour, time.Minute, nil}} {
			start := time.Now()
			b, err := post(t, rt, want.timeout)
			if took := time.Since(start).Round(time.Second); !errors.Is(err, want.err) || took != want.took || b.closed != (err != nil) {
				t.Errorf("request %d: got %v after %v and closed=%v, want %v after %v", i, err, took, b.closed, want.err, want.took)
			}
		}
	})
}

func TestTransportStopsWaitingWhenARequestWithoutABodyIsCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rt := transport{holdfasttest.NewClient(t).RateLimiter("rate:provider", 1, time.Minute), provider(succeed)}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		for _, want := range []error{nil, context.Canceled} {
			if _, err := rt.RoundTrip(new(http.Request).WithContext(ctx)); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	})
}

// serve handles one request of a customer, and runs work if it is allowed.
func serve(t *testing.T, client *holdfast.Client, customer string, work func(context.Context) error) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	if allow(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), client, customer) {
		if err := work(t.Context()); err != nil {
			t.Error(err)
		}
	}
	return w
}

func TestAllowRespondsWith503OnlyToAnOutageBeforeTheRequest(t *testing.T) {
	want := map[outage.Time]int{outage.Never: 200, outage.Before: 503, outage.Briefly: 200, outage.After: 200}
	outage.RunWithoutHold(t, func(t *testing.T, when outage.Time, s *outage.Scenario) {
		if got := serve(t, s.Client, "42", s.Work).Code; got != want[when] {
			t.Errorf("got status %d, want %d", got, want[when])
		}
	})
}

// The server accepts connections but never replies.
func TestAllowWaitsOnlyBrieflyForAnUnresponsiveServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1", Dialer: func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, nil
		}})
		client, err := holdfast.New(rdb)
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			start := time.Now()
			if got, took := serve(t, client, "42", succeed).Code, time.Since(start); got != 503 || took > 250*time.Millisecond {
				t.Errorf("got status %d after %v, want 503 within 250ms", got, took)
			}
		}
		_ = client.Close()
		_ = rdb.Close()
		time.Sleep(time.Minute) // lets pending network operations time out
	})
}

// 49.2 s remain at the refusal. A customer that follows Retry-After is not refused again,
// and other customers are not affected.
func TestAllowRoundsRetryAfterUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		want := func(customer string, status int, retryAfter string) {
			t.Helper()
			if w := serve(t, client, customer, succeed); w.Code != status || w.Header().Get("Retry-After") != retryAfter {
				t.Fatalf("got status %d and Retry-After %q, want %d and %q", w.Code, w.Header().Get("Retry-After"), status, retryAfter)
			}
		}
		for range 60 {
			want("42", 200, "")
		}
		time.Sleep(10800 * time.Millisecond)
		want("42", 429, "50")
		want("43", 200, "")
		time.Sleep(50 * time.Second)
		want("42", 200, "")
	})
}

func TestAnIdleCustomersLimiterExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		serve(t, client, "42", succeed)
		serve(t, client, "43", succeed)
		for _, customer := range []string{"42", "43"} {
			existed, err := client.RateLimiter("rate:customer:"+customer, 60, time.Minute).Delete(t.Context())
			if want := customer == "42"; existed != want || err != nil {
				t.Errorf("the limiter of customer %s exists: got %v, %v, want %v", customer, existed, err, want)
			}
			time.Sleep(61 * time.Second)
		}
	})
}

// The previous version of the service allowed 3 requests a minute.
func TestANewlyDeployedRateReachesAnActiveCustomer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := holdfasttest.NewClient(t)
		if err := client.RateLimiter("rate:customer:42", 3, time.Minute).Acquire(t.Context(), 3); err != nil {
			t.Fatal(err)
		}
		allowed := 0
		for serve(t, client, "42", succeed).Code == http.StatusOK {
			allowed++
		}
		if allowed != 57 {
			t.Errorf("got %d more requests, want 57", allowed)
		}
	})
}
