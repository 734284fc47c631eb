package check

import (
	"go/token"
	"go/types"
)

// This file checks //grain:ordered. The caller of such a method does not wait for it, and each call runs to its end before the
// next begins. The method has both Method.OneWay and Method.Ordered set.

func isOrdered(c *checker, method *types.Func) bool {
	return c.directives.has(method.Pos(), "//grain:", "ordered")
}

// checkOrderedConflicts is like checkConflicts, for an ordered method.
func checkOrderedConflicts(c *checker, pos token.Pos, fullName string, m *Method) {
	if m.Result != nil {
		c.report(pos, "method %s is //grain:ordered, so it runs when its caller has gone on: return an error alone, or remove the directive", fullName)
	}

	for _, other := range m.directives() {
		if other != "oneway" {
			c.report(pos, "method %s is both %s: an ordered call is sent once, and runs to its end before the next begins; remove one",
				fullName, directiveList("ordered", other))
		}
	}
}
