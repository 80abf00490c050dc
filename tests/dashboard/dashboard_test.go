// Package dashboard_test tests that each alert in docs/production.md fires only for a
// faulty workload, and that each metric appears on a panel of docs/grafana.json. It
// records the metrics of healthy and of faulty workloads in virtual time, and
// evaluates every query with Prometheus's own engine.
package dashboard_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/cog/plugins"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/prometheus/prometheus/promql/parser"
)

// A query is the PromQL of a dashboard panel or of an alert, with its title.
type query struct{ title, text string }

// dashboardJSON is the part of the dashboard's definition that the tests read.
type dashboardJSON struct {
	Templating struct {
		List []struct{ Name, Definition string }
	}
	Panels []struct {
		Title   string
		Targets []struct{ RefID, Expr, Interval string }
	}
}

func readDashboard(t *testing.T) (b dashboardJSON) {
	t.Helper()
	if err := json.Unmarshal(readDoc(t, "grafana.json"), &b); err != nil {
		t.Fatal(err)
	}
	return b
}

func readDoc(t *testing.T, page string) []byte {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// The file has no unknown field, and lacks no required one.
func TestTheDashboardMatchesGrafanasSchema(t *testing.T) {
	plugins.RegisterDefaultPlugins()
	//lint:ignore SA1019 Grafana 12 and older do not support the newer schema
	err := new(dashboard.Dashboard).UnmarshalJSONStrict(readDoc(t, "grafana.json"))
	if err != nil && err.Error() != "" { // an empty list of errors is also non-nil
		t.Error(err)
	}
}

// defaultVariables substitutes the values that Grafana uses when nothing is selected.
var defaultVariables = strings.NewReplacer("$__range", "1h", "$lock", ".*", "$job", ".*")

// panels returns the queries of the dashboard's panels.
func panels(t *testing.T) (all []query) {
	t.Helper()
	for _, p := range readDashboard(t).Panels {
		for _, target := range p.Targets {
			// Grafana's $__rate_interval is at least four times the query's minimum step.
			step, err := time.ParseDuration(cmp.Or(target.Interval, scrapeInterval.String()))
			if err != nil {
				t.Fatal(err)
			}
			text := strings.ReplaceAll(target.Expr, "$__rate_interval", (4 * step).String())
			all = append(all, query{p.Title + " " + target.RefID, defaultVariables.Replace(text)})
		}
	}
	return all
}

// alerts returns the PromQL blocks of docs/production.md. The title of each is the
// start of the line before it.
func alerts(t *testing.T) (all []query) {
	t.Helper()
	blocks := strings.Split(string(readDoc(t, "production.md")), "\n```promql\n")
	for i, block := range blocks[1:] {
		before := strings.TrimSpace(blocks[i])
		what, _, _ := strings.Cut(before[strings.LastIndex(before, "\n")+1:], ":")
		expression, _, _ := strings.Cut(block, "```")
		all = append(all, query{what, expression})
	}
	return all
}

// Each alert in docs/production.md uses only metrics and labels that exist, fires for
// the faulty workload, and never fires for the healthy one.
func TestEveryAlertFiresOnlyForTheFaultyWorkload(t *testing.T) {
	healthy, faulty := recordHealthyWorkload(t), recordFaultyWorkload(t)
	for _, q := range alerts(t) {
		t.Run(q.title, func(t *testing.T) {
			faulty.checkSelectors(t, q.text)
			if len(faulty.minutesWithData(t, q.text)) == 0 {
				t.Errorf("faulty workload: got no alert, want one:\n%s", q.text)
			}
			if at := healthy.minutesWithData(t, q.text); len(at) > 0 {
				t.Errorf("healthy workload: got %d alerts, the first after %v, want none:\n%s", len(at), at[0], q.text)
			}
		})
	}
}

// The faulty workload reaches the SDK's cardinality limit. The overflow alert and panel
// must also have data if only the client's limit on lock names is reached.
func TestTheOverflowQueriesCoverTheClientsNameLimit(t *testing.T) {
	r := record(t, setup{interval: scrapeInterval, seriesLimit: seriesLimit}, func(p program) {
		for i := range 1000 {
			if err := p.CountDownLatch(fmt.Sprint("run:", i)).Wait(p.Context()); err != nil {
				p.Error(err)
			}
		}
		p.work("orders", time.Now().Add(2*time.Minute))
	})
	checked := 0
	for _, q := range append(alerts(t), panels(t)...) {
		if strings.HasPrefix(q.title, "Cardinality overflow") {
			if checked++; len(r.minutesWithData(t, q.text)) == 0 {
				t.Errorf("%s: got no data, want some:\n%s", q.title, q.text)
			}
		}
	}
	if checked != 2 {
		t.Errorf("got %d overflow queries, want the alert and the panel", checked)
	}
}

// With the faulty workload, each panel's query uses only metrics and labels that exist,
// and returns data although the SDK exports only once a minute. Each holdfast_ metric that
// was scraped appears in some query.
func TestEveryPanelHasDataAndEveryMetricHasAPanel(t *testing.T) {
	faulty := recordFaultyWorkload(t)
	shown := map[string]bool{}
	for _, q := range panels(t) {
		t.Run(q.title, func(t *testing.T) {
			for _, metric := range faulty.checkSelectors(t, q.text) {
				shown[metric] = true
			}
			if len(faulty.minutesWithData(t, q.text)) == 0 {
				t.Errorf("got no data, want some:\n%s", q.text)
			}
		})
	}
	for _, s := range faulty.series {
		metric := s.Metric.Get("__name__")
		family := strings.TrimSuffix(strings.TrimSuffix(strings.TrimSuffix(metric, "_bucket"), "_sum"), "_count")
		if strings.HasPrefix(metric, "holdfast_") && !shown[metric] && !shown[family+"_bucket"] {
			t.Errorf("%s: got no panel that shows it, want one", metric)
			shown[metric] = true // report it only once
		}
	}
}

// Each variable lists the values of a label, which its metric must have.
func TestDashboardVariablesUseExistingLabels(t *testing.T) {
	faulty := recordFaultyWorkload(t)
	labelValues := regexp.MustCompile(`^label_values\((.+), (\w+)\)$`)
	for _, v := range readDashboard(t).Templating.List {
		if v.Name == "datasource" {
			continue
		}
		parts := labelValues.FindStringSubmatch(v.Definition)
		if parts == nil {
			t.Fatalf("%s: got %q, want label_values(…)", v.Name, v.Definition)
		}
		faulty.checkSelectors(t, "count by ("+parts[2]+") ("+defaultVariables.Replace(parts[1])+")")
	}
}

// checkSelectors returns the metrics that a query selects. It fails the test if the query
// uses a metric or a label that was never scraped.
func (r *recording) checkSelectors(t *testing.T, text string) (metrics []string) {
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
		has := r.labelsOf(selector.Name)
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

// The oldest exporter needs older dependencies than Prometheus's engine, so its program is a
// separate module.
func TestTheOldestExporterServesTheNamesThatQueriesUse(t *testing.T) {
	const option = "WithTranslationStrategy(otlptranslator.UnderscoreEscapingWithSuffixes)"
	if !strings.Contains(string(readDoc(t, "observability.md")), option) {
		t.Errorf("got a manual without %s, want the option that the program passes", option)
	}
	run := exec.CommandContext(t.Context(), "go", "run", ".")
	run.Dir, run.Env = "testdata/oldest", append(os.Environ(), "GOWORK=off")
	served, err := run.CombinedOutput()
	if want := `holdfast_lost_by_reason_total{lock_loss_reason="key_gone"`; err != nil || !strings.Contains(string(served), want) {
		t.Errorf("got %v and\n%s\nwant %s", err, served, want)
	}
}
