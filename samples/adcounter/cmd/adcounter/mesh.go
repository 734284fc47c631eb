package main

import (
	"context"
	"encoding/json"
	"fmt"
	"image/color"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"

	"github.com/martinelli-go/martinelli/samples/adcounter/internal/crowd"
)

func measureMesh(ctx context.Context, o options, stdout io.Writer) error {
	samples, err := crowd.Run(ctx, o.mesh, o.Impressions)
	if err != nil {
		return err
	}

	files, err := writeMeshPlots(o, samples)
	if err != nil {
		return err
	}
	if o.json {
		return json.NewEncoder(stdout).Encode(map[string]any{"samples": samples, "plots": files})
	}

	last, table := samples[len(samples)-1], tabwriter.NewWriter(stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "%d phones have withdrawn all advertisements, in %.1f s and with %.1f MB sent.\n\n", o.mesh, last.Seconds, float64(last.Sent)/1e6)
	fmt.Fprintln(table, "advertisement\tordered\tshown\tcounted by each phone\tover-delivery")

	for _, ad := range last.Ads {
		fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%.1f %%\n", ad.ID, ad.Ordered, ad.Shown, ad.Counted, percent(ad.Shown, ad)-100)
	}

	fmt.Fprintf(table, "\nPlots: %s\n", strings.Join(files, ", "))
	return table.Flush()
}

func percent(impressions uint64, ad crowd.Ad) float64 {
	return 100 * float64(impressions) / float64(ad.Ordered)
}

var adColors = []color.Color{orange, blue, color.RGBA{0x00, 0x9e, 0x73, 0xff}, color.RGBA{0xcc, 0x79, 0xa7, 0xff}}

// meshPlots have a line for each advertisement.
var meshPlots = []struct {
	name, title, unit string
	value             func(crowd.Ad) float64
}{
	{"mesh-impressions", "Impressions shown", "per cent of the order", func(ad crowd.Ad) float64 { return percent(ad.Shown, ad) }},
	{"mesh-divergence", "Divergence", "impressions that the slowest phone lacks", func(ad crowd.Ad) float64 { return float64(ad.Shown - ad.Counted) }},
	{"mesh-withdrawal", "Withdrawal", "phones that show the advertisement", func(ad crowd.Ad) float64 { return float64(ad.Showing) }},
}

func writeMeshPlots(o options, samples []crowd.Sample) (files []string, err error) {
	for _, m := range meshPlots {
		p := newPlot(fmt.Sprintf("%s, on a mesh of %d phones", m.title, o.mesh), "seconds", m.unit)
		for i, ad := range samples[0].Ads {
			var xys plotter.XYs
			for _, s := range samples {
				xys = append(xys, plotter.XY{X: s.Seconds, Y: m.value(s.Ads[i])})
			}

			line, err := plotter.NewLine(xys)
			if err != nil {
				return files, fmt.Errorf("plotting %s: %w", m.name, err)
			}

			line.Color, line.Width = adColors[i%len(adColors)], 1.5
			p.Add(line)
			p.Legend.Add(fmt.Sprintf("%s, %d ordered", ad.ID, ad.Ordered), line)
		}

		p.X.Min = 0
		p.X.Tick.Marker = plot.TickerFunc(roundTicks)
		p.Y.Min, p.Y.Max = 0, 1.25*max(1, p.Y.Max) // leave space for the legend
		files, err = saveBoth(files, p, filepath.Join(o.out, m.name))
		if err != nil {
			return files, err
		}
	}

	return files, nil
}
