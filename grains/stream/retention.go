package stream

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Retention specifies when the events of a stream expire, oldest first. A field that is zero or negative sets no limit.
type Retention struct {
	// MaxAge is 100 ms or more.
	MaxAge time.Duration
	// MaxBytes is 64 KiB or more. One event may take half of it.
	MaxBytes int64
}

const minAge, minBytes = 100 * time.Millisecond, 64 << 10

// Check is for providers. It returns a *grains.Invalid if the limits are invalid.
func (r Retention) Check() error {
	switch {
	case r.MaxAge > 0 && r.MaxAge < minAge:
		return &grains.Invalid{
			What:    "the MaxAge of streams",
			Value:   r.MaxAge.String(),
			Reason:  "it is less than " + minAge.String(),
			Example: "24 * time.Hour",
		}
	case r.MaxBytes > 0 && r.MaxBytes < minBytes:
		return &grains.Invalid{What: "the MaxBytes of streams", Value: strconv.FormatInt(r.MaxBytes, 10), Reason: "it is less than 64 KiB", Example: "1 << 30"}
	}

	return nil
}

// Fits is for providers. It returns a grains.ErrTooLarge if an event of that many bytes would expire almost immediately.
func (r Retention) Fits(bytes int) error {
	if r.MaxBytes > 0 && int64(bytes) > r.MaxBytes/2 {
		return fmt.Errorf("the event has %d bytes, which is over half of the stream's %d. Publish less at a time, or raise MaxBytes: %w",
			bytes, r.MaxBytes, wire.ErrTooLarge)
	}
	return nil
}

// ErrExpired means that events have expired before a reader got them. See [Topic.Events] and [Topic.OnExpired].
var ErrExpired = errors.New("events expired before they were read. Resume after the position returned with this error")

// orDeletedText is added to the error or log message for a marker (see doc.go) that has OrDeleted set.
const orDeletedText = "or they were removed by a deletion that was too large to be recorded"

// OnExpired returns the topic for a reader that must not miss an event unnoticed. [Topic.Events] and [Subscribe] call f when
// events after the reader's position have expired, and then continue after upTo. Subscribe calls it in a turn of the grain, until
// it succeeds. If f fails in Events, the sequence ends with that error.
//
// A stream does not remember the keys of expired events. So f is called too if all of them belonged to other keys.
//
// Without OnExpired, a reader that begins at an expired position gets no error, because the last event of a key that rarely gets
// events is often that old.
func (t Topic[E]) OnExpired(f func(ctx context.Context, upTo Position) error) Topic[E] {
	t.onExpired = &f
	return t
}

// reportsExpiry reports whether a marker is reported as ErrExpired to a reader without OnExpired. MarkExpiredBefore is not: the
// last event of a key that rarely gets events is often older than all retained events, and a loop that restarts there would never
// make progress.
func (t Topic[E]) reportsExpiry(m wire.EventMark) bool {
	return m == wire.MarkExpired
}
