// Package chart draws the plots of experiments and benchmarks.
package chart

import (
	"bytes"
	"fmt"
	"image/color"
	"math"
	"slices"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

// Chart is several runs in one picture.
type Chart struct {
	Name, Title, X, Y string
	BySize            bool                 // X is the number of nodes, on a logarithmic axis
	Log               bool                 // of Y
	Unit              func(float64) string // spells a value of Y; nil: as a number
	Curves            []Curve
}

// Curve is one line of a chart.
type Curve struct {
	Name    string
	Style   int
	Earlier bool // it is drawn as a pale band behind the others
	Points  Points
	Labels  []string // none, or one for each point
}

// Points are joined in their order.
type Points = plotter.XYs

// The colours are Okabe and Ito's, which people with colour blindness can tell apart.
var (
	colours = []color.NRGBA{{0x00, 0x72, 0xb2, 0xff}, {0xd5, 0x5e, 0x00, 0xff}, {0x00, 0x9e, 0x73, 0xff}, {0xcc, 0x79, 0xa7, 0xff},
		{0xe6, 0x9f, 0x00, 0xff}, {0x33, 0x33, 0x33, 0xff}, {0x56, 0xb4, 0xe9, 0xff}}
	shapes = []draw.GlyphDrawer{draw.RingGlyph{}, draw.SquareGlyph{}, draw.TriangleGlyph{}, draw.CrossGlyph{}, draw.PlusGlyph{}}
	// Dashes let a curve show through an equal one.
	dashes = [][]vg.Length{nil, {7, 2}, {3, 3}, {1.5, 2}}
)

// Render returns the picture in a format such as "svg" or "png".
func (c Chart) Render(format string) ([]byte, error) {
	p := plot.New()
	legend := plot.NewLegend()
	for _, f := range []*font.Font{&p.Title.TextStyle.Font, &p.X.Label.TextStyle.Font, &p.Y.Label.TextStyle.Font,
		&p.X.Tick.Label.Font, &p.Y.Tick.Label.Font, &legend.TextStyle.Font} {
		f.Variant = "Sans"
		f.Size = 10
	}

	p.Title.Text = c.Title
	p.X.Label.Text = c.X
	p.Title.TextStyle.Font.Size = 12
	p.Title.Padding = 8
	legend.Top = true
	legend.Left = true
	legend.Padding = 4
	legend.YOffs = -24
	grid := plotter.NewGrid()
	grid.Horizontal.Color = color.Gray{0xe4}
	grid.Vertical.Color = nil
	p.Add(grid)
	names, err := c.addCurves(p, &legend)
	if err != nil {
		return nil, err
	}

	c.setAxes(p)

	const margin, width = 10, 5 * vg.Inch
	var legendWidth vg.Length
	for _, name := range names {
		legendWidth = max(legendWidth, legend.TextStyle.Width(name)+legend.ThumbnailWidth+2*margin)
	}

	image, err := draw.NewFormattedCanvas(width+legendWidth, max(3.6*vg.Inch, vg.Length(50+16*len(names))), format)
	if err != nil {
		return nil, err
	}

	canvas := draw.New(image)
	canvas.SetColor(color.White)
	canvas.Fill(canvas.Path())

	// The plot's own label would take height from a logarithmic axis.
	label := p.Y.Label.TextStyle
	label.Rotation = math.Pi / 2
	label.XAlign = draw.XCenter
	label.YAlign = draw.YTop
	canvas.FillText(label, vg.Point{X: margin, Y: canvas.Center().Y}, c.Y)
	p.Draw(draw.Crop(canvas, 3*margin, -legendWidth-margin, margin, -margin))
	legend.Draw(draw.Crop(canvas, width, 0, margin, -margin))
	var b bytes.Buffer
	_, err = image.WriteTo(&b)

	return b.Bytes(), err
}

// addCurves returns the names in the legend.
func (c Chart) addCurves(p *plot.Plot, legend *plot.Legend) (names []string, err error) {
	var front []plot.Plotter
	for _, k := range c.Curves {
		line, marks, err := plotter.NewLinePoints(k.Points)
		if err != nil {
			return nil, err
		}

		colour := colours[k.Style%len(colours)]
		name := k.Name
		line.Width, line.Dashes = 1.3, dashes[k.Style%len(dashes)]
		marks.Shape, marks.Radius = shapes[k.Style%len(shapes)], 3.5
		if k.Earlier {
			colour.A, line.Width, line.Dashes, marks.Shape, marks.Radius = 0x40, 5, nil, draw.CircleGlyph{}, 5
		}

		line.Color, marks.Color = colour, colour
		drawn := []plot.Plotter{line}
		thumbs := []plot.Thumbnailer{line}
		if c.BySize || k.Labels != nil {
			drawn = append(drawn, marks)
			thumbs = append(thumbs, marks)
		}

		if k.Labels != nil {
			labels, err := plotter.NewLabels(plotter.XYLabels{XYs: k.Points, Labels: k.Labels})
			if err != nil {
				return nil, err
			}

			for i := range labels.TextStyle {
				s := &labels.TextStyle[i]
				s.Color = colour
				s.Font.Variant = "Sans"
				s.Font.Size = 8
			}

			labels.Offset = vg.Point{X: 5, Y: -7}
			drawn = append(drawn, labels)
		}

		if !k.Earlier {
			front = append(front, drawn...)
		} else {
			p.Add(drawn...)
			if slices.Contains(names, name) {
				continue
			} else {
				name += " (earlier)"
			}
		}

		legend.Add(name, thumbs...)
		names = append(names, name)
	}

	p.Add(front...)
	if slices.ContainsFunc(c.Curves, func(k Curve) bool { return k.Earlier }) {
		names = append(names, "pale: the earlier build")
		legend.Add(names[len(names)-1], &plotter.Line{LineStyle: draw.LineStyle{Color: color.Gray{0xcc}, Width: 5}})
	}

	return names, nil
}

func (c Chart) setAxes(p *plot.Plot) {
	number := func(v float64) string { return fmt.Sprintf("%.7g", v) }
	p.X.Tick.Marker = roundTicks(number)
	if !c.BySize {
		p.X.Min = min(0, p.X.Min)
	} else {
		var ticks plot.ConstantTicks
		for _, k := range c.Curves {
			for _, point := range k.Points {
				if tick := (plot.Tick{Value: point.X, Label: number(point.X)}); !slices.Contains(ticks, tick) {
					ticks = append(ticks, tick)
				}
			}
		}

		p.X.Scale = plot.LogScale{}
		p.X.Tick.Marker = ticks
		p.X.Min = p.X.Min / 1.1
		p.X.Max = p.X.Max * 1.1
	}

	label := number
	if c.Unit != nil {
		label = c.Unit
	}

	// A few great values would press all others against the axis.
	if c.Log || c.BySize && p.Y.Min > 0 && p.Y.Max > 20*p.Y.Min {
		p.Y.Scale, p.Y.Tick.Marker, p.Y.Min, p.Y.Max = plot.LogScale{}, logTicks(label), p.Y.Min/1.7, p.Y.Max*1.7
		return
	}

	p.Y.Tick.Marker = roundTicks(label)
	p.Y.Min = min(0, p.Y.Min)
	p.Y.Max = max(1, p.Y.Max) * 1.08
}

// roundTicks marks four to ten round numbers.
func roundTicks(label func(float64) string) plot.Ticker {
	return plot.TickerFunc(func(low, high float64) (ticks []plot.Tick) {
		step := math.Pow10(int(math.Floor(math.Log10(high - low))))
		if steps := (high - low) / step; steps < 2 {
			step /= 5
		} else if steps < 4 {
			step /= 2
		}

		for i := int(math.Ceil(low / step)); float64(i)*step <= high; i++ {
			ticks = append(ticks, plot.Tick{Value: float64(i) * step, Label: label(float64(i) * step)})
		}

		return ticks
	})
}

// logTicks marks the powers of ten, and 2 and 5 times each if there is room.
func logTicks(label func(float64) string) plot.Ticker {
	return plot.TickerFunc(func(low, high float64) (ticks []plot.Tick) {
		for power := int(math.Floor(math.Log10(low))); math.Pow10(power) <= high; power++ {
			for _, times := range []float64{1, 2, 5} {
				if at := times * math.Pow10(power); at >= low && at <= high && (times == 1 || high < 3000*low) {
					ticks = append(ticks, plot.Tick{Value: at, Label: label(at)})
				}
			}
		}

		return ticks
	})
}
