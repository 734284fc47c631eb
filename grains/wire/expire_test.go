package wire

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The ledger and the provider may be of different times.
func TestAReminderGivesWayToTheTimeOfItsValue(t *testing.T) {
	s := Store{Number: 1, Name: "user"}
	end := time.Now().Add(time.Hour).Truncate(time.Millisecond)
	set, _ := s.WithExpiry(nil, end, false)
	kept, err := ReminderCodec.Decode(ReminderCodec.Append(nil, set.withChange(reminderChange{set[0], true}, time.Now())))
	require.NoError(t, err)

	for name, c := range map[string]struct {
		all      Reminders
		later    time.Duration
		replaced bool
	}{
		"its own":                 {set, 0, false},
		"that of an earlier save": {set, time.Minute, false},
		"that of a later save":    {set, -time.Minute, true},
		"it is kept":              {kept, 0, false},
		"an earlier one was kept": {kept, time.Minute, true},
	} {
		_, changed := s.WithExpiry(c.all, end.Add(c.later), false)
		require.Equal(t, c.replaced, changed, name)
	}

	s.keepsUnknown = true
	_, changed := s.WithExpiry(set, end.Add(-time.Minute), false)
	require.False(t, changed, "the stored time may be older than the last save")

	_, changed = s.WithExpiry(kept, end.Add(time.Minute), false)
	require.True(t, changed, "the value was saved again after it was kept")
}

func TestOnlyTheLastFieldIsTheTimeOfAValue(t *testing.T) {
	end := time.UnixMilli(1_800_000_000_000)
	value := AppendString(nil, 1, "ada")
	cut, found := CutExpiry(AppendExpiry(value, end))
	require.Equal(t, value, cut)
	require.True(t, end.Equal(found))

	forged := AppendString(nil, 1, string(AppendExpiry(nil, end)))
	cut, found = CutExpiry(forged)
	require.Equal(t, forged, cut)
	require.Zero(t, found)
}
