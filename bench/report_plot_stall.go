package main

import (
	"fmt"
	"image/color"
	"path/filepath"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

// stallDashes distinguish holdfast's lock types, which share its color.
var stallDashes = map[string][]vg.Length{"fair": {7, 3}, "multi": {2, 2}}

func stallChartFile(on deployment) string { return fmt.Sprintf("stall-%s.svg", on) }

// drawStall plots the successful calls over time. Like chart.draw, it writes nothing
// unless the report has a line to plot.
func (r *report) drawStall(on deployment, dir string) error {
	p := plot.New()
	var lines []plot.Plotter
	for _, library := range peers {
		for _, lock := range stallLocks {
			s := stall{on, lock}
			rate, ok := r.seriesOf(s.offered()).Medians[library.name]
			if !ok {
				continue
			}
			line := &plotter.Line{}
			for i := stallWarm; i < stallCounted; i++ {
				middle := (sinceStall(i) + sinceStall(i+1)) / 2
				line.XYs = append(line.XYs, plotter.XY{X: middle, Y: r.seriesOf(s.point(i)).Medians[library.name]})
			}
			line.Color, line.Width, line.Dashes = lineColors[library.name], 1, stallDashes[lock.name]
			label := library.name
			if isSubject(library) {
				label, line.Width = label+" "+lock.name, 2
			}
			p.Legend.Add(fmt.Sprintf("%s, %s/s", label, thousands(fmt.Sprint(int(rate)))), line)
			lines = append(lines, line)
		}
	}
	if len(lines) == 0 {
		return nil
	}
	const top = 105
	end := sinceStall(stallEnd)
	band, err := plotter.NewPolygon(plotter.XYs{{}, {X: end}, {X: end, Y: top}, {Y: top}})
	if err != nil {
		return err
	}
	band.Color, band.Width = color.Gray{0xe4}, 0
	p.Add(band)
	p.Add(lines...)
	p.Legend.Add("Redis is stalled", band)
	p.Title.Text = fmt.Sprintf("%d names on a CPU-limited %s: successful calls in percent", stallNames, on)
	p.X.Label.Text = "start of the call, in seconds since the stall began"
	p.X.Tick.Marker, p.Y.Tick.Marker = evenTicks(-2, sinceStall(stallCounted), 1), evenTicks(0, 100, 20)
	p.X.Max += (p.X.Max - p.X.Min) * 0.45 // room for the legend
	p.Legend.Top = true
	return p.Save(19*vg.Centimeter, 10*vg.Centimeter, filepath.Join(dir, stallChartFile(on)))
}

func evenTicks(first, last, distance float64) (ticks plot.ConstantTicks) {
	for v := first; v <= last; v += distance {
		ticks = append(ticks, plot.Tick{Value: v, Label: fmt.Sprint(v)})
	}
	return ticks
}
