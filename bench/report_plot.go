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
	fairPeer.name: color.RGBA{0x56, 0xb4, 0xe9, 0xff}, baselinePeer.name: color.Gray{0x55},
}

// A chart plots one figure of each library against a number of callers or clients, or
// against the offered load.
type chart struct {
	file, title, xLabel string
	xs                  []float64
	figure              func(x float64) figure
	fromZero            bool // the y axis is linear, so that it can show a value of zero
}

// countChart returns a chart with whole numbers on the x axis, and a logarithmic y axis.
func countChart(file, title, xLabel string, counts []int, figureOf func(count int) figure) chart {
	c := chart{file: file, title: title, xLabel: xLabel, figure: func(x float64) figure { return figureOf(int(x)) }}
	for _, n := range counts {
		c.xs = append(c.xs, float64(n))
	}
	return c
}

var overloadChart = chart{
	file: "overload.svg", title: "one lock, 20 ms of work, 5 ms from Redis: acquisitions per second",
	xLabel: "offered load, in multiples of 50 calls per second", xs: curveLoads, fromZero: true,
	figure: func(load float64) figure { return onCurve(load).throughput(plainLock) },
}

var charts = []chart{
	countChart("pairs.svg", "lock + unlock pairs per second", "callers", pairsCallers[:], pairsFigure),
	countChart("contend-throughput.svg", "one contended lock: acquisitions per second", "clients", contendingClients[:],
		func(clients int) figure { return oneName(plainLock, clients).throughput() }),
	countChart("contend-wait.svg", "one contended lock: p99 wait in milliseconds", "clients", contendingClients[:],
		func(clients int) figure { return oneName(plainLock, clients).tailWait() }),
	overloadChart,
}

// draw writes the charts into a directory.
func (r *report) draw(dir string) (err error) {
	for _, c := range charts {
		err = errors.Join(err, c.draw(r, dir))
	}
	for _, on := range deployments {
		err = errors.Join(err, r.drawStall(on, dir))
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
	var xTicks plot.ConstantTicks
	for _, x := range c.xs {
		xTicks = append(xTicks, plot.Tick{Value: x, Label: strconv.FormatFloat(x, 'f', -1, 64)})
	}
	p.X.Scale, p.X.Tick.Marker = plot.LogScale{}, xTicks
	if c.fromZero {
		p.Y.Min, p.Y.Max = 0, p.Y.Max*1.25
	} else {
		p.Y.Scale, p.Y.Tick.Marker = plot.LogScale{}, plot.TickerFunc(roundTicks)
		p.Y.Min, p.Y.Max = p.Y.Min/1.5, p.Y.Max*1.5 // a range that always contains a tick
	}
	p.X.Max *= math.Pow(p.X.Max/p.X.Min, 0.25) // room for the legend
	p.Legend.Top = true
	return p.Save(16*vg.Centimeter, 11*vg.Centimeter, filepath.Join(dir, c.file))
}

func (c chart) points(r *report, library peer) (points plotter.XYs) {
	for _, x := range c.xs {
		if y, ok := r.seriesOf(c.figure(x)).Medians[library.name]; y > 0 || ok && c.fromZero {
			points = append(points, plotter.XY{X: x, Y: y})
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
