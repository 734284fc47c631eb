package variable

import (
	"context"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// Level is the number of replicas that take part in a read or a write. A read sees a completed write if their two levels add up
// to more than the number of replicas: Majority for both, or All for one of them.
//
// There is one exception. If all replicas of a variable are down at once, other silos may replace them. A read at One then
// lacks even the writes at All, until an earlier replica returns. A read at Majority or All fails instead.
//
// When a variable is reassigned to other silos, Majority and All also contact its previous replicas. Majority fails with
// grains.ErrNotExecuted if a majority of those replicas is unreachable, and All fails if any is. A new or long-absent silo may
// not know which silos were the previous replicas, and must then reach every silo. So these levels are only certain to work
// once every silo that is down has returned or been removed.
//
// A replica that cannot reach a majority of the silos may have been replaced without knowing it. So once its lease has
// expired, it refuses All with grains.ErrNotExecuted.
//
// While all previous replicas are down, a transaction can fail with grains.ErrNotExecuted if it validates a read of the
// variable, or replaces or removes something in it. That lasts until one of those replicas returns, or all are removed.
// Transactions that only add to a counter or a set keep working.
type Level = wire.Level

// The levels.
const (
	One      = wire.One // the nearest replica; the default
	Majority = wire.Majority
	All      = wire.All
)

// WithLevel returns a context whose reads and writes of variables use the level l. If too few replicas answer before a read or a
// write, the error is a grains.ErrNotExecuted. If too few replicas confirm a write, it is a grains.ErrUnknown.
//
// The level is not propagated with calls of grains, and writes in transactions ignore it.
//
// A level above One adds one round trip between silos to a read, and two to a write. It adds more while replicas
// differ. A GSet or a Map also hashes all its elements after each change.
func WithLevel(ctx context.Context, l Level) context.Context {
	return wire.WithConsistency(ctx, func(c *wire.Consistency) { c.Level = l })
}

// ErrBehind means that a read or a write in a session was not executed: the silo that last served the session is unreachable, and
// no other replica is known to have caught up with it. The error also wraps grains.ErrNotExecuted.
var ErrBehind = wire.ErrBehind

// ErrSessionLost means that a read or a write in a session was not executed, because the session used the variable before the
// cluster was restored from a backup. With linked regions, it can also mean that no linked region has the session's writes of
// [Global] variables any more. Retrying does not help: start a new session. It is an [ErrBehind] too.
var ErrSessionLost = wire.ErrSessionLost

// Session remembers what was read and written, for up to 10,000 variables. Each variable takes about 30 bytes plus its name. The
// zero Session is empty and ready for use. Several goroutines may share one.
type Session struct{ seen wire.Session }

// WithSession returns a context whose reads and writes belong to s. Each of them sees everything that s has read and written of
// the same variable, whichever replica serves it, or fails with [ErrBehind]. A nil s means no session.
//
// The session is not propagated with calls of grains: pass its token. It does not cover writes in transactions.
//
// A replica that is behind the session fetches what it lacks from the silo that served the session last. The error is ErrBehind
// if that silo fails before the other replicas have confirmed its state. A restart loses these confirmations. The error is
// [ErrSessionLost] after a restore, and if the silos have lost that state by starting from copies of their directories.
//
// A read or a write of a [Global] variable records all global writes that its region has committed, including those of
// transactions and grains. That requires a majority. In any region, the session's next use of any global variable waits until
// those writes have arrived. Shortly before its deadline it fails with ErrBehind; without a deadline, after ten seconds at each
// replica. So to move a caller to another region, read a global variable in its session, and pass the token on. The session's
// other variables and its views stay tied to their region.
func WithSession(ctx context.Context, s *Session) context.Context {
	return wire.WithConsistency(ctx, func(c *wire.Consistency) {
		c.Session = nil
		if s != nil {
			c.Session = &s.seen
		}
	})
}

// Token returns the session as a string for a cookie, a header or an argument. It contains the keys of the variables, and is not
// encrypted.
//
// Each variable adds about 50 characters plus its name.
func (s *Session) Token() string { return base64.RawURLEncoding.EncodeToString(s.seen.Append(nil)) }

// ResumeSession continues the session of a token, in any process. The empty token starts a new session.
func ResumeSession(token string) (*Session, error) {
	s := new(Session)
	b, err := base64.RawURLEncoding.DecodeString(strings.TrimSpace(token))
	if err == nil {
		err = s.seen.Merge(b)
	}

	if err != nil {
		return nil, fmt.Errorf("variable: this is not a session token; start a new one: %w", err)
	}

	return s, nil
}
