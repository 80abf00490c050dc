package main

import (
	"errors"
	"image/color"
	"math"
	"path/filepath"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

// lineColors are distinguishable with red-green color blindness.
var lineColors = map[string]color.Color{
	subject: color.RGBA{0x00, 0x72, 0xb2, 0xff}, "redislock": color.RGBA{0xe6, 0x9f, 0x00, 0xff}, "redsync": color.RGBA{0xcc, 0x79, 0xa7, 0xff},
	"rueidislock": color.RGBA{0x00, 0x9e, 0x73, 0xff}, "redisson": color.RGBA{0xd5, 0x5e, 0x00, 0xff}, "the wire": color.Gray{0x99},
}

// A chart plots one figure of each library against a number of callers or clients.
type chart struct {
	file, title, xLabel string
	xs                  []int
	figure              func(x int) figure
}

var charts = []chart{
	{"pairs.svg", "lock + unlock pairs per second", "callers", pairsCallers[:], pairsFigure},
	{"contend-throughput.svg", "one contended lock: acquisitions per second", "clients", contendingClients[:],
		func(clients int) figure { return oneName(plainLock, clients).throughput() }},
	{"contend-wait.svg", "one contended lock: p99 wait in milliseconds", "clients", contendingClients[:],
		func(clients int) figure { return oneName(plainLock, clients).tailWait() }},
}

// draw writes the charts into a directory.
func (r *report) draw(dir string) (err error) {
	for _, c := range charts {
		err = errors.Join(err, c.draw(r, dir))
	}
	return err
}

// draw writes nothing unless the report has a line to plot, so that a run of other
// workloads keeps the existing file.
func (c chart) draw(r *report, dir string) error {
	p := plot.New()
	lines := 0
	for _, library := range peers {
		points := c.points(r, library)
		if len(points) < 2 {
			continue
		}
		line, dots, err := plotter.NewLinePoints(points)
		if err != nil {
			return err
		}
		line.Color, dots.Color = lineColors[library.name], lineColors[library.name]
		if line.Width = vg.Points(1); library.name == subject {
			line.Width = vg.Points(2.5)
		}
		p.Add(line, dots)
		p.Legend.Add(library.name, line, dots)
		lines++
	}
	if lines == 0 {
		return nil
	}
	p.Title.Text, p.X.Label.Text = c.title, c.xLabel
	p.X.Scale, p.Y.Scale = plot.LogScale{}, plot.LogScale{}
	var xTicks plot.ConstantTicks
	for _, x := range c.xs {
		xTicks = append(xTicks, plot.Tick{Value: float64(x), Label: strconv.Itoa(x)})
	}
	p.X.Tick.Marker, p.Y.Tick.Marker = xTicks, plot.TickerFunc(roundTicks)
	p.Y.Min, p.Y.Max = p.Y.Min/1.5, p.Y.Max*1.5 // a range that always contains a tick
	p.X.Max *= math.Pow(p.X.Max/p.X.Min, 0.25)  // room for the legend
	p.Legend.Top = true
	return p.Save(16*vg.Centimeter, 11*vg.Centimeter, filepath.Join(dir, c.file))
}

func (c chart) points(r *report, library peer) (points plotter.XYs) {
	for _, x := range c.xs {
		if y := r.seriesOf(c.figure(x)).Medians[library.name]; y > 0 {
			points = append(points, plotter.XY{X: float64(x), Y: y})
		}
	}
	return points
}

// roundTicks labels 1, 2 and 5 times the powers of ten, because a logarithmic axis may
// span less than one power.
func roundTicks(low, high float64) (ticks []plot.Tick) {
	for power := math.Pow(10, math.Floor(math.Log10(low))); power <= high; power *= 10 {
		for _, y := range []float64{power, 2 * power, 5 * power} {
			ticks = append(ticks, plot.Tick{Value: y, Label: cell(y, true)})
		}
	}
	return ticks
}
