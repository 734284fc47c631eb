package main

import (
	"image/color"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"
	"gonum.org/v1/plot/vg"
)

// curves are the links that the plot shows. Dashes keep overlapping curves visible.
var curves = [...]struct {
	from, to string
	color    color.Color
	dashes   []vg.Length
}{
	{"eu", "us", color.RGBA{0x00, 0x9e, 0x73, 0xff}, nil},
	{"eu", isolatedRegion, color.RGBA{0xd5, 0x5e, 0x00, 0xff}, nil},
	{isolatedRegion, "eu", color.RGBA{0x00, 0x72, 0xb2, 0xff}, []vg.Length{5, 5}},
}

// lags has the lag of each curve over time. Times count from the first round.
type lags struct {
	points      [len(curves)]plotter.XYs
	cut, healed time.Duration
}

// add records a point of each curve, and returns the greatest lag.
func (l *lags) add(at time.Duration, lag func(from, to string) time.Duration) (greatest time.Duration) {
	for i, c := range curves {
		behind := lag(c.from, c.to)
		l.points[i] = append(l.points[i], plotter.XY{X: at.Seconds(), Y: behind.Seconds()})
		greatest = max(greatest, behind)
	}

	return greatest
}

// draw writes the plot in the format of the file's extension.
func (l *lags) draw(file string) error {
	p := plot.New()
	p.Title.Text = "Lag between regions"
	p.X.Label.Text = "seconds"
	p.Y.Label.Text = "age of the oldest missing comment, in seconds"
	p.Legend.Top = true
	p.Legend.Left = true
	p.Legend.XOffs = 4
	p.Legend.Padding = 4
	from, to := l.cut.Seconds(), l.healed.Seconds()
	top := to - from + 3
	band, err := plotter.NewPolygon(plotter.XYs{{X: from}, {X: to}, {X: to, Y: top}, {X: from, Y: top}})
	if err != nil {
		return err
	}

	band.Color, band.LineStyle.Color = color.Gray{0xe8}, color.Transparent
	p.Add(band)
	p.Legend.Add(isolatedRegion+" is cut off", band)

	for i, c := range curves {
		line, err := plotter.NewLine(l.points[i])
		if err != nil {
			return err
		}

		line.Color, line.Dashes, line.Width = c.color, c.dashes, 2
		p.Add(line)
		p.Legend.Add("from "+c.from+" to "+c.to, line)
	}

	p.X.Min = 0
	p.Y.Min = -0.2
	return p.Save(8*vg.Inch, 4.5*vg.Inch, file)
}
