package dashboard_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/alicebob/miniredis/v2"
	client "github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/exporters/prometheus"
	"go.opentelemetry.io/otel/sdk/metric"

	"github.com/holdfast-go/holdfast"
)

// A recording is the series that Prometheus would have scraped during a workload.
type recording struct {
	start, end time.Time
	series     map[string]*promql.Series // by its labels
}

// The defaults of Grafana's Prometheus data source and of OpenTelemetry's SDK.
const (
	scrapeInterval = 15 * time.Second
	exportInterval = time.Minute
	seriesLimit    = 2000
)

// A setup is how a service reports its metrics.
type setup struct {
	interval    time.Duration // between two samples
	seriesLimit int           // of each metric in the SDK
	grouped     bool          // the client groups names with the README's pattern
}

// A program is the client and the server on which a workload runs.
type program struct {
	*testing.T
	*holdfast.Client
	server *miniredis.Miniredis
}

// newProgram connects a client to a new in-memory server, for which addr is only a name.
func newProgram(t *testing.T, addr string, opts ...holdfast.Option) (p program, closeProgram func()) {
	server := miniredis.NewMiniRedis()
	server.ClockTTL(true)
	rdb := redis.NewClient(&redis.Options{
		Addr: addr, DisableIdentity: true,
		Dialer: func(context.Context, string, string) (net.Conn, error) { return server.Dial() },
	})
	c, err := holdfast.New(rdb, append(opts, holdfast.WithLogger(slog.New(slog.DiscardHandler)))...)
	if err != nil {
		t.Fatal(err)
	}
	return program{t, c, server}, func() {
		_ = c.Close()
		_ = rdb.Close()
		server.Close()
	}
}

// record runs workload in virtual time and scrapes its metrics.
func record(t *testing.T, s setup, workload func(program)) *recording {
	t.Helper()
	r := &recording{series: map[string]*promql.Series{}}
	synctest.Test(t, func(t *testing.T) {
		registry := client.NewRegistry()
		exporter, err := prometheus.New(prometheus.WithRegisterer(registry))
		if err != nil {
			t.Fatal(err)
		}
		options := []holdfast.Option{
			holdfast.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(exporter), metric.WithCardinalityLimit(s.seriesLimit))),
		}
		if s.grouped {
			options = append(options, holdfast.WithMetricNames(regexp.MustCompile(`^(lock:)?\{?[A-Za-z]*\}?`).FindString))
		}
		p, closeProgram := newProgram(t, "127.0.0.1:1", options...)
		ctx, stop := context.WithCancel(t.Context())
		scraped := make(chan struct{})
		r.start = time.Now()
		go func() { // ends with the workload
			defer close(scraped)
			for tick := time.Tick(s.interval); ctx.Err() == nil; <-tick {
				r.scrape(t, registry)
			}
		}()
		workload(p)
		stop()
		<-scraped
		r.end = time.Now()
		closeProgram()
		time.Sleep(time.Minute) // lets pending network operations time out
	})
	return r
}

func (r *recording) scrape(t *testing.T, from client.Gatherer) {
	families, err := from.Gather()
	if err != nil {
		t.Error(err)
	}
	samples, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{Timestamp: model.Now()}, families...)
	if err != nil {
		t.Error(err)
	}
	for _, s := range samples {
		all := map[string]string{"job": "shop", "instance": "shop-1"} // labels that Prometheus adds
		for name, value := range s.Metric {
			all[string(name)] = string(value)
		}
		labelSet := labels.FromMap(all)
		series, ok := r.series[labelSet.String()]
		if !ok {
			series = &promql.Series{Metric: labelSet}
			r.series[labelSet.String()] = series
		}
		series.Floats = append(series.Floats, promql.FPoint{T: int64(s.Timestamp), F: float64(s.Value)})
	}
}

// labelsOf returns the names of a metric's labels.
func (r *recording) labelsOf(metric string) map[string]bool {
	all := map[string]bool{}
	for _, s := range r.series {
		if s.Metric.Get(model.MetricNameLabel) == metric {
			s.Metric.Range(func(l labels.Label) { all[l.Name] = true })
		}
	}
	return all
}

// Querier implements storage.Queryable, so that PromQL can query the recording.
func (r *recording) Querier(int64, int64) (storage.Querier, error) {
	return &storage.MockQuerier{SelectMockFunction: r.selectSeries}, nil
}

func (r *recording) selectSeries(_ bool, _ *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	set := &seriesSet{SeriesSet: storage.EmptySeriesSet()}
	for _, s := range r.series {
		if !slices.ContainsFunc(matchers, func(m *labels.Matcher) bool { return !m.Matches(s.Metric.Get(m.Name)) }) {
			set.rest = append(set.rest, promql.NewStorageSeries(*s))
		}
	}
	slices.SortFunc(set.rest, func(a, b storage.Series) int { return labels.Compare(a.Labels(), b.Labels()) })
	return set
}

type seriesSet struct {
	storage.SeriesSet
	at   storage.Series
	rest []storage.Series
}

func (s *seriesSet) Next() bool {
	if len(s.rest) == 0 {
		return false
	}
	s.at, s.rest = s.rest[0], s.rest[1:]
	return true
}

func (s *seriesSet) At() storage.Series { return s.at }

// minutesWithData evaluates a query once per minute, and returns the offsets from the
// start at which it has a result.
func (r *recording) minutesWithData(t *testing.T, query string) (all []time.Duration) {
	t.Helper()
	engine := promql.NewEngine(promql.EngineOpts{MaxSamples: 1e7, Timeout: time.Minute, Parser: parser.NewParser(parser.Options{})})
	defer engine.Close()
	q, err := engine.NewRangeQuery(t.Context(), r, nil, query, r.start, r.end, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	result := q.Exec(t.Context())
	matrix, err := result.Matrix()
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range matrix {
		for _, p := range s.Floats {
			if p.F == p.F { // skip NaN, the quantile of an empty histogram
				all = append(all, time.UnixMilli(p.T).Sub(r.start))
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// work holds the lock for 5 s every 20 s.
func (p program) work(name string, until time.Time) {
	for time.Now().Before(until) {
		err := p.RLock(name).Do(p.Context(), func(context.Context) error {
			time.Sleep(5 * time.Second)
			return nil
		})
		if err != nil {
			p.Error(err)
		}
		time.Sleep(15 * time.Second)
	}
}

// saturate makes three calls to a rate limiter that grants one every 15.5 minutes. The
// second and third wait that long. The half minute puts a grant inside a panel's window.
func (p program) saturate(name string) {
	for range 3 {
		if err := p.RateLimiter(name, 1, 15*time.Minute+30*time.Second).Acquire(p.Context(), 1); err != nil {
			p.Error(err)
		}
	}
}

// useQuorum takes a quorum lock once. One server replies with failure, unless that is empty.
func (p program) useQuorum(failure string) {
	second, closeSecond := newProgram(p.T, "127.0.0.1:2")
	defer closeSecond()
	third, closeThird := newProgram(p.T, "127.0.0.1:3")
	defer closeThird()
	lock := p.RedLock(p.RLock("billing"), second.RLock("billing"), third.RLock("billing"))
	third.server.SetError(failure)
	if err := lock.Do(p.Context(), func(context.Context) error { return nil }); err != nil {
		p.Error(err)
	}
	time.Sleep(2 * time.Minute)
}

// elect runs two candidates, of which the first leads for term and the second until end.
func (p program) elect(term time.Duration, end time.Time) {
	var candidates sync.WaitGroup
	for _, until := range []time.Time{time.Now().Add(term), end} {
		candidates.Go(func() {
			ctx, cancel := context.WithDeadline(p.Context(), until)
			defer cancel()
			err := holdfast.Lead(ctx, p.RLock("leader"), func(ctx context.Context, _ holdfast.Hold) error {
				<-ctx.Done()
				return nil
			})
			if err != nil {
				p.Error(err)
			}
		})
		time.Sleep(time.Second)
	}
	candidates.Wait()
}

// recordHealthyWorkload has two workers share a lock for three hours, with short waits.
// Two locks are used for the first time: "report" is held for 40 minutes, and a caller
// waits 20 seconds for "import". A rate limiter has waiters for half an hour. A leader
// is replaced by its standby after 100 minutes.
func recordHealthyWorkload(t *testing.T) *recording {
	return record(t, setup{interval: scrapeInterval, seriesLimit: 50}, func(p program) {
		end := time.Now().Add(3 * time.Hour)
		var all sync.WaitGroup
		holdFor := func(name string, work time.Duration) {
			err := p.RLock(name).Do(p.Context(), func(context.Context) error { time.Sleep(work); return nil })
			if err != nil {
				p.Error(err)
			}
		}
		all.Go(func() { p.work("orders", end) })
		time.Sleep(time.Second)
		all.Go(func() { p.work("orders", end) })
		all.Go(func() { p.useQuorum("") })
		all.Go(func() { p.saturate("exports") })
		all.Go(func() { p.elect(100*time.Minute, end) })
		all.Go(func() { holdFor("report", 40*time.Minute) })
		time.Sleep(10*time.Minute - 10*time.Second)
		all.Go(func() { holdFor("import", 20*time.Second) })
		time.Sleep(time.Second)
		all.Go(func() { holdFor("import", time.Second) })
		all.Wait()
	})
}

// recordFaultyWorkload causes every problem that has an alert: a caller waits 90 minutes
// for a lock while others time out, a held lock is deleted, a quorum lock's server fails,
// and Redis is unavailable for ten minutes. It then uses a name that is not UTF-8, and more
// names than the SDK's cardinality limit.
func recordFaultyWorkload(t *testing.T) *recording {
	return record(t, setup{interval: exportInterval, seriesLimit: 50}, func(p program) {
		ctx := p.Context()
		lock := func(name string) holdfast.Hold {
			h, err := p.RLock(name).Lock(ctx)
			if err != nil {
				p.Fatal(err)
			}
			return h
		}
		p.saturate("exports")                               // for the rate limiter's panels
		p.elect(time.Minute, time.Now().Add(2*time.Minute)) // for the label lock_election
		p.work("orders", time.Now().Add(10*time.Minute))

		p.useQuorum("NOAUTH Authentication required.")

		kept, waited := lock("report"), make(chan struct{})
		go func() { // ends when the report is free
			defer close(waited)
			_ = lock("report").Unlock(ctx)
		}()
		p.serve(10*time.Minute, 20*time.Second, func(int) { p.do(p.RLock("report"), 0, shortWait) })
		p.work("orders", time.Now().Add(80*time.Minute))
		_ = kept.Unlock(ctx)
		<-waited

		lost := lock("orders")
		p.server.Del("orders")
		<-lost.Done()
		_ = lost.Unlock(ctx)

		kept = lock("orders")
		p.server.SetError("LOADING Redis is loading the dataset in memory")
		for range 60 {
			limited, cancel := context.WithTimeout(ctx, 10*time.Second)
			if _, err := p.RLock("orders").Lock(limited); err == nil {
				p.Error("Lock while Redis is loading: got a hold, want an error")
			}
			cancel()
		}
		p.server.SetError("")
		_ = kept.Unlock(ctx)

		_ = lock("\xff").Unlock(ctx)
		for range 3 {
			for i := range 60 {
				_ = lock(fmt.Sprint("orders:", i)).Unlock(ctx)
			}
			time.Sleep(time.Minute)
		}
	})
}
