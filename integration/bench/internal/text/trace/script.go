package trace

// Script is a sequential trace as the programs that are compared read it. Patches are in columns, so they give a garbage
// collector little to do.
type Script struct {
	At, Delete []int
	Insert     []string
	Ends       []int // for each transaction, the number of patches up to its end
	Final      string

	WarmUp int // transactions that are applied to another text before the clock starts
	Loads  int // how often the saved state is loaded
}

// Script returns that of a sequential trace.
func (t Trace) Script() Script {
	s := Script{Final: t.Final, WarmUp: len(t.Transactions) / 10, Loads: 5}
	for _, txn := range t.Transactions {
		for _, p := range txn.Patches {
			s.At, s.Delete, s.Insert = append(s.At, p.At), append(s.Delete, p.Delete), append(s.Insert, p.Insert)
		}
		s.Ends = append(s.Ends, len(s.At))
	}

	return s
}

// Result is what such a program prints. Times are in nanoseconds.
type Result struct {
	Apply float64
	Loads []float64
	Saved int  // bytes
	Right bool // the text was the final one, after each load too
}
