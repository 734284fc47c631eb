//go:build inside

package stream

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type roomyEvents struct{ wire.EventService }

func (roomyEvents) MaxMessage() int { return 1 << 20 }

// backlogOf returns a lane with ten events of a size.
func backlogOf(size int) (*following, *lane) {
	f := &following{deliverer: &deliverer{events: roomyEvents{}}, part: part{receiver: &receiver{}}, track: newTrack(progress{})}
	l := &lane{}
	for i := range uint64(10) {
		f.track.push(l, wire.Event{Position: i + 1, Data: make([]byte, size)})
	}
	return f, l
}

func TestWhichEventsTravelAlone(t *testing.T) {
	for why, change := range map[string]func(*following, *lane){
		"the method has one try":  func(f *following, _ *lane) { f.limits.Tries = 1 },
		"the first has failed":    func(_ *following, l *lane) { l.tries = 1 },
		"the first was not taken": func(_ *following, l *lane) { l.trouble = &trouble{} },
		"their series has failed": func(_ *following, l *lane) { l.singly = 1 },
	} {
		f, l := backlogOf(1)
		series, _ := f.seriesOf(l)
		require.NotNil(t, series)
		change(f, l)
		series, _ = f.seriesOf(l)
		require.Nil(t, series, why)
	}
}

func TestALaneThatFallsBehindKeepsItsSeries(t *testing.T) {
	f, l := backlogOf(10_000)
	series, _ := f.seriesOf(l)
	f.track.fallBehind(l)
	require.Greater(t, len(l.queue), len(series.Args))
}
