package stream

import (
	"github.com/martinelli-go/martinelli/cluster/machine/tuning"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// The events that wait behind the first of a lane travel with it, as a wire.Series. No event waits for that.
const (
	// usualSeries is how many a new lane sends along. Then it is about twice what the grain took last, up to longestSeries.
	usualSeries, longestSeries = 16, 64
	// seriesBytes is less than laneBytes, so a lane that falls behind keeps the events that are on their way.
	seriesBytes = laneBytes / 2
)

// try calls the method with e, the first event of a lane, and perhaps with the next ones. It takes those out of the lane that
// have succeeded before the last call. It returns the event of that call, which is now the first, and what became of it.
func (f *following) try(to wire.Ref, l *lane, e wire.Event) (_ wire.Event, known bool, err error) {
	series, last := f.seriesOf(l)
	known, err = wire.Try(f.life, to, f.deliverer.method, f.argsOf(e), wire.Background{Timeout: f.limits.Timeout, Series: series})
	if series == nil {
		return e, known, err
	}
	passed := int(series.Passed.Load())
	if passed < len(series.Args) || passed == l.series {
		l.series = min(2*passed+1, longestSeries)
	}
	if err != nil || !known { // without an answer, any of them may be the cause
		l.singly = last
	}
	if passed > 0 {
		f.delivered.Add(int64(passed))
		f.change(func() {
			for range passed {
				f.track.end(l)
				e, _ = f.track.first(l)
			}
		})
	}
	return e, known, err
}

// seriesOf returns what travels with the first event of a lane, nil for nothing, and the last position of it. A method with
// one try gets no series: a lost answer would make a dead letter of the first event, and repeat the others.
func (f *following) seriesOf(l *lane) (_ *wire.Series, last uint64) {
	f.mu.Lock()
	queue := l.queue // only this goroutine changes these elements
	alone := len(queue) == 1 || l.tries > 0 || l.trouble != nil || queue[0].Position <= l.singly
	f.mu.Unlock()
	if alone || f.mostTries() == 1 || tuning.Get().SeriesTime == 0 {
		return nil, 0
	}
	if l.series == 0 {
		l.series = usualSeries
	}
	queue = queue[:min(len(queue), 1+l.series)]
	args := make([][]byte, 0, len(queue))
	all := make([]byte, 0, 48*len(queue)) // enough for small events
	room := min(seriesBytes, f.events.MaxMessage()/2)
	for i, e := range queue {
		if room -= cost(e) + len(f.Handler.method); room < 0 {
			break
		}
		if from := len(all); i > 0 {
			all = broughtCodec.Append(all, f.argsOf(e))
			args, last = append(args, all[from:]), e.Position
		}
	}
	if len(args) == 0 {
		return nil, 0
	}
	return &wire.Series{Args: args}, last
}
