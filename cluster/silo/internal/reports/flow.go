package reports

import "github.com/martinelli-go/martinelli/cluster/link"

// reportGraph adds to r this silo's running instances of dataflow operators (Stations in the API), and the links that carry their
// outputs. Only administrators learn why an operator has failed: the text may quote an element, which may be personal data.
func (s *Reporter) reportGraph(r *link.ReportFlow, isAdmin bool) {
	scan := s.Hosts.Flows.Survey()
	r.Declared = scan.Declared

	for _, x := range scan.Stations {
		instance := link.ReportStation{
			Site: link.ReportSite(x.Site), Kind: x.Kind, Code: x.Code,
			Ready: x.Ready, Counted: x.Counted, Elements: uint64(x.Elements), Failed: x.Failure != nil,
		}
		if instance.Failed && isAdmin {
			instance.Failure = x.Failure.Error()
		}

		r.Stations = append(r.Stations, instance)
	}

	for _, l := range scan.Links {
		// Cut means that the link's source, or an instance upstream of it, is unreachable.
		r.Links = append(r.Links, link.ReportLink{
			ID: l.ID, From: link.ReportSite(l.From), To: link.ReportSite(l.To), Silo: l.Silo,
			Elements: uint64(l.Elements), Delay: l.Delay, Queued: l.Queued, Behind: l.Behind, Cut: l.Cut,
		})
	}
}
