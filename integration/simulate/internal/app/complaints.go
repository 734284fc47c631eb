package app

import "github.com/martinelli-go/martinelli/grains/variable"

// Complaint is a record that is closed and then reopened. Each of the two writes also stores its id.
type Complaint struct {
	Closed               bool
	ClosedBy, ReopenedBy int64
}

// Complaints has each complaint under the id of the operation that has created it.
var Complaints = variable.Map[int64, Complaint]("complaints", variable.MergeFields)

// The fields of a complaint, for patches.
var (
	ComplaintClosed     = variable.FieldOf(func(t *Complaint) *bool { return &t.Closed })
	ComplaintClosedBy   = variable.FieldOf(func(t *Complaint) *int64 { return &t.ClosedBy })
	ComplaintReopenedBy = variable.FieldOf(func(t *Complaint) *int64 { return &t.ReopenedBy })
)
