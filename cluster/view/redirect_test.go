package view

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func sealedIn(effects []Effect) (rows []Row) {
	for _, e := range effects {
		if seal, ok := e.(Seal); ok {
			rows = append(rows, seal.Rows...)
		}
	}

	return rows
}

func (k *keeping) askedRelease() Release {
	for _, c := range k.asks() {
		if release, ok := c.(Release); ok {
			return release
		}
	}

	require.Fail(k.t, "the keeper has asked for no release")
	return Release{}
}

// The host hands a slot's contents to the target of its Seal, so the slot must not go to another one.
func TestSlotsGoToTheTargetsOfTheirSeals(t *testing.T) {
	t.Parallel()

	for _, joinAfter := range []string{"seal", "drain", "ask"} {
		t.Run(joinAfter, func(t *testing.T) {
			k := newKeeping(t, Slots)
			k.serve()
			k.join(1, 1)

			handedTo := map[Place]Run{}
			var undrained []Row
			step := func(in Input) { undrained = append(undrained, sealedIn(k.step(in))...) }
			drain := func() {
				rows := undrained
				undrained = nil
				for _, row := range rows {
					handedTo[row.Place] = row.Target
				}
				step(Drained{rows})
			}
			joinIf := func(moment string) {
				if moment == joinAfter {
					k.join(2, 1)
					step(k.Current())
				}
			}

			step(k.Current())
			joinIf("seal")
			drain()
			joinIf("drain")
			release := k.askedRelease()
			joinIf("ask")
			step(k.put(release))

			require.NotEmpty(t, undrained)
			drain()
			step(k.put(k.askedRelease()))

			for row := range k.Table().Rows {
				require.Equal(t, row.Target, row.Holder)
				if row.Holder != k.run {
					require.Equal(t, handedTo[row.Place], row.Holder)
				}
			}
		})
	}
}

func TestReleasesNameTargetsOnlyFromTheirFormatOn(t *testing.T) {
	t.Parallel()

	l := newLog(t)
	asked := Release{Run: l.join(0, 1), Pool: 1, Held: []Held{{0, 1}}, targets: []memberNumber{2}}

	for format, targets := range map[int][]memberNumber{CausalFormat - 1: nil, CausalFormat: {2}} {
		lead := NewLead(LeadConfig{Format: func(*Table) int { return format }}, 0, l.Current())

		proposed := asked
		proposed.targets = targets
		require.Contains(t, lead.Step(0, Asked{asked}, nil), Propose{[]Command{proposed}})
	}
}
