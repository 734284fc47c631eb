package flow

// CountEverySupport switches off the distinct of a fold.
func CountEverySupport(o *Operator) {
	o.engine.(*coreEngine).core.(interface{ everySupport() }).everySupport()
}

func (t *topBy) everySupport()        { t.seen.everySupport = true }
func (t *cooccurrence) everySupport() { t.seen.everySupport = true }
func (f *groupFold) everySupport()    { f.seen.everySupport = true }

// Remembered returns how many elements the memo of a Map, a FlatMap or a Filter has.
func Remembered(o *Operator) int { return len(o.engine.(*coreEngine).core.(*mapping).memo.entries) }

// NeedBoth makes a join forget an element that meets nobody.
func NeedBoth(o *Operator) { o.engine.(*perPortEngine).core.(*join).needBoth = true }

// Eager makes every gate fire as soon as anything arrives.
func (n *Network) Eager() {
	for _, node := range n.nodes {
		node.gate.eager = true
	}
}
