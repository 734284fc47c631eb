//go:build inside

package txn

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// loopProgram compiles steps such as "a b>a c", in which b goes back to a. Each step appends its name to the run's data, and a
// loop continues until its first step was executed three times.
func loopProgram(t *testing.T, version uint32, text string) *sagaProgram {
	t.Helper()

	var steps []StepOf[string]
	for word := range strings.FieldsSeq(text) {
		name, target, loops := strings.Cut(word, ">")
		step := Step(weigh, nil).Named(name)
		if loops {
			step = step.BackTo(target, func(made *string) bool { return strings.Count(*made, target)%3 != 0 })
		}
		steps = append(steps, step)
	}

	p, err := compileSaga(Saga("s", steps...).Version(version).sagaDeclaration, dataCodecOf(wire.StringCodec[string]()), nil, nil)
	require.NoError(t, err)

	return p
}

func TestAMoveKeepsARunInsideOrOutsideOfItsLoop(t *testing.T) {
	t.Parallel()

	for name, c := range map[string]struct {
		before, after string
		// want lists the steps that are executed, with a bar at the move.
		want string
		// needsOldSteps reports that the loops of a run stored by release 0.5 cannot be inferred, unless Finishes is declared.
		needsOldSteps bool
	}{
		"the last step is dropped in round 1": {before: "a b>a z", after: "a>a z", want: "a|aaz"},
		"the last step is dropped in round 2": {before: "a b>a z", after: "a>a z", want: "aba|az"},
		"it is dropped in the last round":     {before: "a b>a z", after: "a>a z", want: "ababa|z"},
		"two steps are dropped":               {before: "a b c>a z", after: "a>a z", want: "ab|aaz"},
		"the loop ends the saga":              {before: "a b>a", after: "a>a", want: "a|aa"},
		"the steps change places":             {before: "a b>a z", after: "b a>b z", want: "a|bbabaz"},
		"the loop shrinks":                    {before: "a b c>a z", after: "a>a b c z", want: "ab|aacz", needsOldSteps: true},
		"an inner loop loses its last step":   {before: "a b c>b d>a", after: "a b>b d>a", want: "ab|bbdabbbdabbbd"},
		"an outer loop loses its last step":   {before: "a b>b c d>a", after: "a b>b c>a", want: "abbbc|abbbcabbbc"},
		"the second of two loops changes":     {before: "a>a b c>b", after: "a>a b>b", want: "aaab|bb"},
		"the run has left the loop":           {before: "a b>a y z", after: "b>b y z", want: "ababab|yz"},
		"a loop is added behind the run":      {before: "a b y z", after: "a b>a y z", want: "ab|yz"},
		"an inner loop is added behind it":    {before: "a b c>a z", after: "a>a b c>a z", want: "ab|caabcz"},
		"the loop is removed":                 {before: "a b>a z", after: "a z", want: "a|z"},

		"an inner loop's end takes over":   {before: "a b>b d>a z", after: "a b>a z", want: "abbb|ababz", needsOldSteps: true},
		"an earlier step ends the loop":    {before: "x a b>a z", after: "a b x>a z", want: "x|ababxabxz", needsOldSteps: true},
		"the loop shrinks at both ends":    {before: "a b c>a z", after: "a b>b z", want: "ab|bbz"},
		"only the outer loop is removed":   {before: "a b>b c d>a z", after: "a b>b c z", want: "abbbc|z"},
		"a loop replaces the present step": {before: "a y z", after: "a>a z", want: "a|z", needsOldSteps: true},
		"a left loop gains a first step":   {before: "a b>a y z", after: "n a b>n y z", want: "ababab|nyz"},
	} {
		for _, stored := range []string{"this release", "release 0.5", "release 0.5, with Finishes"} {
			if stored == "release 0.5" && c.needsOldSteps {
				continue
			}

			codec := wire.StringCodec[string]()
			now := time.Unix(2e9, 0)
			p := loopProgram(t, 1, c.before)
			r := sagaRecord{Phase: Running, Version: 1, Plan: p.current.hash, Data: codec.Append(nil, "")}
			require.NoError(t, r.goToNextStep(p.current, now))

			made := ""
			for r.isUnfinished() && len(made) < 100 {
				if strings.HasPrefix(c.want, made+"|") {
					if stored != "this release" {
						r.OpenLoops = nil
						r.KnowsLoops = false
					}

					old := p.current
					p = loopProgram(t, 2, c.after)
					if stored == "release 0.5, with Finishes" {
						p.earlier = map[uint32]*sagaDefinition{1: old}
					}
					require.NoError(t, r.migrate(p, r.Data, now))
					made += "|"
					continue
				}

				made += stepNameOf(r.Step)
				require.NoError(t, r.succeed(p.current, p.current.stepByLabel(r.Step), codec.Append(nil, made), now))
			}

			require.Equal(t, c.want, made, "%s; stored by %s", name, stored)
		}
	}
}
