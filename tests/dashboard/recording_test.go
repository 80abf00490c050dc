package dashboard_test

import (
	"context"
	"fmt"
	"log/slog"
	"net"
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

// A day is what Prometheus has scraped of a program, in virtual time.
type day struct {
	start, end time.Time
	series     map[string]*promql.Series // by its labels
}

const everyScrape = 15 * time.Second

// A program is one that locks, and is scraped until live returns.
type program struct {
	*testing.T
	*holdfast.Client
	server *miniredis.Miniredis
}

// scrapeWhile runs live with an SDK that keeps seriesLimit series per metric, or all if it
// is 0.
func scrapeWhile(t *testing.T, seriesLimit int, live func(program)) *day {
	t.Helper()
	d := &day{series: map[string]*promql.Series{}}
	synctest.Test(t, func(t *testing.T) {
		registry := client.NewRegistry()
		exporter, err := prometheus.New(prometheus.WithRegisterer(registry))
		if err != nil {
			t.Fatal(err)
		}
		server := miniredis.NewMiniRedis()
		server.ClockTTL(true)
		rdb := redis.NewClient(&redis.Options{
			Addr: "127.0.0.1:1", DisableIdentity: true,
			Dialer: func(context.Context, string, string) (net.Conn, error) { return server.Dial() },
		})
		c, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)),
			holdfast.WithMeterProvider(metric.NewMeterProvider(metric.WithReader(exporter), metric.WithCardinalityLimit(seriesLimit))))
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		scraped := make(chan struct{})
		d.start = time.Now()
		go func() { // ends with the program
			defer close(scraped)
			for tick := time.Tick(everyScrape); ctx.Err() == nil; <-tick {
				d.scrape(t, registry)
			}
		}()
		live(program{t, c, server})
		stop()
		<-scraped
		d.end = time.Now()
		_ = c.Close()
		_ = rdb.Close()
		server.Close()
		time.Sleep(time.Minute) // what hangs in the network ends by its timeouts
	})
	return d
}

func (d *day) scrape(t *testing.T, from client.Gatherer) {
	families, err := from.Gather()
	if err != nil {
		t.Error(err)
	}
	samples, err := expfmt.ExtractSamples(&expfmt.DecodeOptions{Timestamp: model.Now()}, families...)
	if err != nil {
		t.Error(err)
	}
	for _, s := range samples {
		all := map[string]string{"job": "shop", "instance": "shop-1"} // which Prometheus adds
		for name, value := range s.Metric {
			all[string(name)] = string(value)
		}
		of := labels.FromMap(all)
		series, ok := d.series[of.String()]
		if !ok {
			series = &promql.Series{Metric: of}
			d.series[of.String()] = series
		}
		series.Floats = append(series.Floats, promql.FPoint{T: int64(s.Timestamp), F: float64(s.Value)})
	}
}

// labelsOf are the names of all labels that a metric has.
func (d *day) labelsOf(metric string) map[string]bool {
	all := map[string]bool{}
	for _, s := range d.series {
		if s.Metric.Get(model.MetricNameLabel) == metric {
			s.Metric.Range(func(l labels.Label) { all[l.Name] = true })
		}
	}
	return all
}

// Querier makes of the day a storage for PromQL.
func (d *day) Querier(int64, int64) (storage.Querier, error) {
	return &storage.MockQuerier{SelectMockFunction: d.selected}, nil
}

func (d *day) selected(_ bool, _ *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	set := &seriesSet{SeriesSet: storage.EmptySeriesSet()}
	for _, s := range d.series {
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

// minutes are the minutes of the day, from its start, in which a query has data.
func (d *day) minutes(t *testing.T, query string) (all []time.Duration) {
	t.Helper()
	engine := promql.NewEngine(promql.EngineOpts{MaxSamples: 1e7, Timeout: time.Minute, Parser: parser.NewParser(parser.Options{})})
	defer engine.Close()
	q, err := engine.NewRangeQuery(t.Context(), d, nil, query, d.start, d.end, time.Minute)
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
			if p.F == p.F { // a quantile of nothing is NaN
				all = append(all, time.UnixMilli(p.T).Sub(d.start))
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// work locks every 20 seconds, and works for five.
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

// On a good day two workers want the same lock for three hours, and none waits for long. There are locks that
// nobody had before: a report that takes 40 minutes, and an import that somebody waits 20 seconds for.
func goodDay(t *testing.T) *day {
	return scrapeWhile(t, 50, func(p program) {
		evening := time.Now().Add(3 * time.Hour)
		var all sync.WaitGroup
		during := func(name string, work time.Duration) {
			err := p.RLock(name).Do(p.Context(), func(context.Context) error { time.Sleep(work); return nil })
			if err != nil {
				p.Error(err)
			}
		}
		all.Go(func() { p.work("orders", evening) })
		time.Sleep(time.Second)
		all.Go(func() { p.work("orders", evening) })
		all.Go(func() { during("report", 40*time.Minute) })
		time.Sleep(10*time.Minute - 10*time.Second)
		all.Go(func() { during("import", 20*time.Second) })
		time.Sleep(time.Second)
		all.Go(func() { during("import", time.Second) })
		all.Wait()
	})
}

// On a bad day somebody keeps a lock that another one waits for, a lock is deleted under its
// owner, and Redis does not serve for ten minutes. One name is raw bytes, and in the end there are too many.
func badDay(t *testing.T) *day {
	return scrapeWhile(t, 50, func(p program) {
		ctx := p.Context()
		lock := func(name string) holdfast.Hold {
			h, err := p.RLock(name).Lock(ctx)
			if err != nil {
				p.Fatal(err)
			}
			return h
		}
		p.work("orders", time.Now().Add(10*time.Minute))

		kept, waited := lock("report"), make(chan struct{})
		go func() { // ends when the report is free
			defer close(waited)
			_ = lock("report").Unlock(ctx)
		}()
		p.work("orders", time.Now().Add(90*time.Minute))
		_ = kept.Unlock(ctx)
		<-waited

		lost := lock("orders")
		p.server.Del("orders")
		<-lost.Done()
		_ = lost.Unlock(ctx)

		kept = lock("orders")
		p.server.SetError("LOADING Redis is loading the dataset in memory")
		for range 60 {
			soon, cancel := context.WithTimeout(ctx, 10*time.Second)
			if _, err := p.RLock("orders").Lock(soon); err == nil {
				p.Error("got a lock of a server that does not serve")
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
