package flow

// CountEverySupport switches off the distinct of a fold.
func CountEverySupport(o *Operator) {
	o.engine.(*coreEngine).core.(interface{ skipDistinct() }).skipDistinct()
}

func (t *topBy) skipDistinct()        { t.seen.skipDistinct = true }
func (t *cooccurrence) skipDistinct() { t.seen.skipDistinct = true }
func (f *groupFold) skipDistinct()    { f.seen.skipDistinct = true }

// Remembered returns how many elements the memo of a Map, a FlatMap or a Filter has.
func Remembered(o *Operator) int { return len(o.engine.(*coreEngine).core.(*mapping).memo.entries) }

// NeedBoth makes a join forget an element that meets nobody.
func NeedBoth(o *Operator) { o.engine.(*perPortEngine).core.(*join).forgetUnpaired = true }

// Eager makes every gate fire as soon as anything arrives.
func (n *Network) Eager() {
	for _, node := range n.nodes {
		node.gate.eager = true
	}
}
