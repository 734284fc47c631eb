package flowcluster

import (
	"context"
	"fmt"

	"github.com/martinelli-go/martinelli/integration/internal/report"
	"github.com/martinelli-go/martinelli/samples/adcounter/experiment"
)

// advertisements runs the sweep of samples/adcounter. Its bars are counts, so its silos are in memory.
func (b bench) advertisements(ctx context.Context) error {
	sweep := experiment.Around(b.ads)
	b.Say("the advertisement counter, %d runs", len(sweep.Results()))
	if err := sweep.Measure(ctx, func(int) {}); err != nil {
		return err
	}

	s := &report.Section{
		Title:   fmt.Sprintf("advertisement counter, %d %% of the hand-ins cut: per cent of the impressions ordered", b.ads.Loss),
		Columns: report.Row{"varied", "value", "plain: over-delivery", "bound", "bounded: under-delivery"},
	}

	var lost, twice, boundedOver int
	var ofBound float64
	for _, series := range sweep {
		for _, p := range series.Points {
			if n := p.Plain.NeverShown() + p.Bounded.NeverShown(); n > 0 { // showing nothing would meet every bar
				return fmt.Errorf("advertisements with %s %d: %d impressions were never shown", series.Name, p.Value, n)
			}

			lost += p.Plain.Lost + p.Bounded.Lost
			twice += p.Plain.Twice + p.Bounded.Twice
			boundedOver += p.Bounded.Over
			ofBound = max(ofBound, float64(p.Plain.WorstOver)/float64(p.Plain.Setting.Bound()))

			s.Rows = append(s.Rows, report.Row{
				series.Label,
				p.Value,
				report.Number(p.Plain.OverPercent),
				report.Number(p.Plain.BoundPercent),
				report.Number(p.Bounded.UnderPercent),
			})
		}
	}

	b.Sections = append(b.Sections, s)
	b.AtMost("advertisements: impressions lost, all runs", float64(lost), 0)
	b.AtMost("advertisements: impressions counted twice, all runs", float64(twice), 0)
	b.AtMost("advertisements: over-delivery / bound, worst run", ofBound, 1)
	b.AtMost("advertisements: over-delivery with bounded counters, all runs", float64(boundedOver), 0)

	return nil
}

// fewAds is the setting of a sweep with one advertisement and few phones.
func fewAds(impressions int) experiment.Setting {
	s := experiment.Default()
	s.Impressions = []int{impressions}
	s.Phones = 4
	return s
}
