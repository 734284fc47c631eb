package link

import "time"

// The dataflow part of a Report (report.go). It lists the instances of operators and sources on one silo, and the edges into
// them. Package cluster joins the reports of all silos into one graph.

// ReportFlow is what a silo reports about its variables and its dataflow.
//
//pb:options append=*append 1=Variables 2=Operators
type ReportFlow struct {
	// Variables counts the variables in memory, and Operators the running operators, if ReportRequest.Grains was set.
	Variables, Operators []KindCount

	// The other fields answer a request for the graph.
	Declared int             `pb:"3,get=countOf"` // operators in the silo's build
	Stations []ReportStation `pb:"4"`
	Links    []ReportLink    `pb:"5"`
	Omitted  int             `pb:"6,get=countOf"` // instances and edges that did not fit in the message
}

// ReportSite names an instance of a source or an operator.
//
//pb:options 1=Node 2=Part,get=countOf 3=Parts,get=countOf 4=Local
type ReportSite struct {
	Node        string
	Part, Parts int
	Local       bool
}

// ReportStation is an instance of a source or an operator on the silo.
//
//pb:options order=1-6,8
type ReportStation struct {
	Site     ReportSite `pb:"1"`
	Kind     string     `pb:"2"`
	Code     uint64     `pb:"8"` // a hash of the code that computes the instance; 0 if the silo does not report it
	Ready    bool       `pb:"3"` // it has an output
	Counted  bool       `pb:"4"` // Elements is known
	Elements uint64     `pb:"5"`
	Failed   bool       `pb:"6"`
	Failure  string     `pb:"7"` // why it failed; "" unless the caller is an administrator
}

// ReportLink is an edge into an operator instance on the silo, or into the silo's copy of an output.
//
//pb:options 2=From 3=To
type ReportLink struct {
	ID       uint64        `pb:"1"` // the same in each report; 0: closed
	From, To ReportSite    // To is zero for a copy
	Silo     string        `pb:"4"`          // the address of From
	Elements uint64        `pb:"5"`          // so far
	Delay    time.Duration `pb:"6,positive"` // of the last change
	Queued   bool          `pb:"7"`          // messages are waiting
	Behind   time.Duration `pb:"8,positive"` // since it last had the complete output; 0 while heartbeats arrive in time
	Cut      bool          `pb:"9"`          // the silo cannot reach From, or From is itself cut off
}

// Trim leaves out edges, and then instances, until the encoding has at most limit bytes or none is left.
func (r *ReportFlow) Trim(limit int) {
	all := len(r.Stations) + len(r.Links)
	for r.Omitted < all && len(r.append(nil)) > limit {
		if len(r.Links) > 0 {
			r.Links = r.Links[:len(r.Links)*3/4]
		} else {
			r.Stations = r.Stations[:len(r.Stations)*3/4]
		}

		r.Omitted = all - len(r.Stations) - len(r.Links)
	}
}
