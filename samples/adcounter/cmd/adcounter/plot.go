package main

import (
	"bytes"
	"fmt"
	"image/color"
	"math"
	"os"
	"path/filepath"
	"strconv"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"

	"github.com/martinelli-go/martinelli/samples/adcounter/experiment"
)

var (
	orange = color.RGBA{0xd5, 0x5e, 0x00, 0xff}
	blue   = color.RGBA{0x00, 0x72, 0xb2, 0xff}
	dashed = []vg.Length{4, 3}
)

// curves are the lines of each plot. Under-delivery is drawn below zero.
var curves = []struct {
	name    string
	color   color.Color
	dashes  []vg.Length
	shape   draw.GlyphDrawer
	percent func(experiment.Point) float64
}{
	{"plain counters: bound", orange, dashed, draw.RingGlyph{}, func(p experiment.Point) float64 { return p.Plain.BoundPercent }},
	{"plain counters: over-delivery", orange, nil, draw.CircleGlyph{}, func(p experiment.Point) float64 { return p.Plain.OverPercent }},
	{"bounded counters: over-delivery", blue, nil, draw.BoxGlyph{}, func(p experiment.Point) float64 { return p.Bounded.OverPercent }},
	{"bounded counters: under-delivery", blue, dashed, draw.SquareGlyph{}, func(p experiment.Point) float64 { return -p.Bounded.UnderPercent }},
}

// writePlots writes each series as SVG and as PNG, and returns the files.
func writePlots(dir string, sweep experiment.Sweep) (files []string, err error) {
	for _, s := range sweep {
		p, err := plotOf(s)
		if err != nil {
			return files, fmt.Errorf("plotting %s: %w", s.Name, err)
		}

		files, err = saveBoth(files, p, filepath.Join(dir, s.Name))
		if err != nil {
			return files, err
		}
	}

	return files, nil
}

// saveBoth writes a plot as SVG and as PNG, and appends the names of both files to files.
func saveBoth(files []string, p *plot.Plot, name string) ([]string, error) {
	for _, format := range []string{"svg", "png"} {
		if err := save(p, format, name+"."+format); err != nil {
			return files, fmt.Errorf("writing a plot: %w", err)
		}
		files = append(files, name+"."+format)
	}

	return files, nil
}

// save is Plot.Save with a margin.
func save(p *plot.Plot, format, file string) error {
	const margin = 10
	image, err := draw.NewFormattedCanvas(7.5*vg.Inch, 5*vg.Inch, format)
	if err != nil {
		return err
	}

	canvas := draw.New(image)
	canvas.SetColor(color.White)
	canvas.Fill(canvas.Path())
	p.Draw(draw.Crop(canvas, margin, -margin, margin, -margin))
	var b bytes.Buffer
	if _, err := image.WriteTo(&b); err != nil {
		return err
	}

	return os.WriteFile(file, b.Bytes(), 0o644)
}

func newPlot(title, x, y string) *plot.Plot {
	p := plot.New()
	p.Title.Text = title
	p.X.Label.Text = x
	p.Y.Label.Text = y
	p.Legend.Top = true
	p.Legend.Left = true
	p.Legend.XOffs = 8
	p.Legend.Padding = 4
	p.Title.Padding = 8
	p.Y.Tick.Marker = plot.TickerFunc(roundTicks)
	grid := plotter.NewGrid()
	grid.Horizontal.Color = color.Gray{0xe4}
	grid.Vertical.Color = nil
	p.Add(grid)

	return p
}

func plotOf(s experiment.Series) (*plot.Plot, error) {
	p := newPlot("Impressions above and below the order", s.Label, "per cent of the order")
	for _, c := range curves {
		var xys plotter.XYs
		for _, point := range s.Points {
			xys = append(xys, plotter.XY{X: float64(point.Value), Y: c.percent(point)})
		}

		line, marks, err := plotter.NewLinePoints(xys)
		if err != nil {
			return nil, err
		}

		line.Color, line.Dashes, line.Width = c.color, c.dashes, 1.5
		marks.Color, marks.Shape, marks.Radius = c.color, c.shape, 3
		p.Add(line, marks)
		p.Legend.Add(c.name, line, marks)
	}

	var ticks plot.ConstantTicks
	for _, point := range s.Points {
		ticks = append(ticks, plot.Tick{Value: float64(point.Value), Label: strconv.Itoa(point.Value)})
	}

	p.X.Tick.Marker = ticks
	p.X.Min = 0
	p.X.Max = 1.03 * p.X.Max
	height := p.Y.Max - p.Y.Min
	p.Y.Min, p.Y.Max = p.Y.Min-height/10, p.Y.Max+height/4 // leave space for the legend

	return p, nil
}

// roundTicks marks four to ten round numbers. The default often marks only three.
func roundTicks(low, high float64) (ticks []plot.Tick) {
	step := math.Pow10(int(math.Floor(math.Log10(high - low))))
	switch steps := (high - low) / step; {
	case steps < 2:
		step /= 5
	case steps < 4:
		step /= 2
	}

	for i := int(math.Ceil(low / step)); float64(i)*step <= high; i++ {
		value := float64(i) * step
		ticks = append(ticks, plot.Tick{Value: value, Label: fmt.Sprintf("%.6g", value)})
	}

	return ticks
}
