package regions

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/region"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/versions"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// A sender puts control messages between the frames of a link. They are encrypted like frames, and region.Links never sees them.
// A control message begins with a zero byte, which no frame does, followed by its type. A receiver skips the types that it does
// not know. Release 0.4 knows no control messages, so a sender writes them only if the request has the option wantsControl
// (handshake.go).
//
// The stream begins with a statusMessage, which is repeated so that the receiver can detect problems (monitor.go). A
// profileMessage contains a versions.Profile, which describes a region's global variables and their schemas. The sender sends its
// own profile first, and then the profiles that it has of other regions, because it forwards their writes too. A profile is sent
// again when it changes. A build is recorded in the ledger before it writes, and the receiver stores a profile before it
// continues reading. So no write is checked before the schema that it was made with has arrived. After the profiles, a
// builtinMessage names each built-in variable that the sender's ledger has registered (builtin.go).

const (
	statusMessage, profileMessage, builtinMessage = 1, 2, 3
	// statusInterval is how often a sender repeats its status.
	statusInterval = 10 * time.Second
)

// senderStatus is the content of a statusMessage, in JSON.
type senderStatus struct {
	Clock time.Time `json:"clock"`
	// Linked reports that the sender's region lists the caller's region among its linked regions. Otherwise the remaining fields
	// are empty.
	Linked bool `json:"linked,omitempty"`
	// Fetches is the id of the cluster from which the sender's region last fetched under the caller's region name.
	Fetches string        `json:"fetches,omitempty"`
	Has     commit.Vector `json:"has,omitempty"`
	// InTransfer reports that the sender's region is catching up through a state transfer. Its version vector (Has) does not
	// advance in the meantime.
	InTransfer bool `json:"inTransfer,omitempty"`
}

// controlWriter produces the control messages of one stream, on the sender's side.
type controlWriter struct {
	caller   handshake
	statusAt time.Duration // when the next status is due
	profiles [][]byte      // as last sent
	builtin  []string      // the built-in variables that have already been announced
}

// due returns the control messages that must be sent ahead of a frame that has been read from the ledger.
func (w *controlWriter) due(s *Regions, now time.Duration, frame []byte) (messages [][]byte, _ error) {
	r := s.Ledger.Region()
	other := r.Other(w.caller.from)
	linked := r.Founded && other != nil && !other.Removed
	if now >= w.statusAt {
		status := senderStatus{Clock: time.Now().UTC(), Linked: linked}
		if linked {
			status.Fetches, status.Has, status.InTransfer = other.ID.Cluster, r.Has(), r.Stage.Sender != ""
			s.recordProblems(w.caller) // the problems that the caller reports (monitor.go) stay valid while the stream lasts
		}

		encoded, err := json.Marshal(status)
		if err != nil {
			return nil, err
		}

		messages = append(messages, append([]byte{0, statusMessage}, encoded...))
		w.statusAt = now + statusInterval
	}

	if !linked { // the frame tells the caller that its link is refused
		return messages, nil
	}

	profiles, err := s.Builds.Profiles(&r)
	if err != nil {
		return nil, err
	}

	var changed [][]byte
	size := len(frame)
	for _, p := range profiles {
		if !slices.ContainsFunc(w.profiles, func(sent []byte) bool { return bytes.Equal(sent, p) }) {
			changed = append(changed, append([]byte{0, profileMessage}, p...))
			size = size + len(p)
		}
	}

	w.profiles = profiles
	if len(changed) > 0 {
		// An announcement extends the receiver's timeout for the next frame, which the profiles delay.
		messages = append(messages, region.Announcement(size))
	}

	for _, kind := range r.Families {
		if builtin.Is(kind) && !r.IsDropped(kind) && !slices.Contains(w.builtin, kind) {
			changed = append(changed, append([]byte{0, builtinMessage}, kind...))
			w.builtin = append(w.builtin, kind)
		}
	}

	return append(messages, changed...), nil
}

// controlReader handles the control messages of one stream, on the receiver's side.
type controlReader struct {
	*Regions
	sender   string
	profiles int  // how many have been read
	admitted bool // the sender's own profile named the expected cluster
}

// nextFrame returns the next frame of the link, after handling the control messages that precede it.
func (c *controlReader) nextFrame(ctx context.Context, frames *frameCipher, body io.Reader) ([]byte, error) {
	for {
		b, err := frames.read(body)
		switch isControl := len(b) >= 2 && b[0] == 0; {
		case err != nil:
		case !isControl && frames.count == 1:
			return b, c.forgetDeclared(ctx)
		case !isControl:
			return b, nil
		case b[1] == statusMessage:
			err = c.handleStatus(b[2:])
		case b[1] == profileMessage:
			err = c.handleProfile(ctx, b[2:])
		case b[1] == builtinMessage && c.admitted:
			err = c.ensureGlobal(ctx, string(b[2:]))
		}

		if err != nil {
			return nil, err
		}
	}
}

func (c *controlReader) handleStatus(encoded []byte) error {
	var status senderStatus
	if err := json.Unmarshal(encoded, &status); err != nil {
		return c.invalid(err)
	}

	c.recordStatus(c.sender, status)
	return nil
}

func (c *controlReader) invalid(err error) error {
	return commit.LinkInvalid.Errorf("a message of region %q cannot be read: %v. Run the same release in all regions", c.sender, err)
}

// handleProfile stores the sender's own profile, or a forwarded profile that is newer than the stored one.
func (c *controlReader) handleProfile(ctx context.Context, encoded []byte) error {
	p, err := versions.DecodeProfile(encoded)
	if err != nil {
		return c.invalid(err)
	}

	// ExportNothing is called only for its error, which means that the ledger refuses to send writes to that cluster. The ledger
	// admits the same clusters in both directions.
	_, refused := c.Ledger.ExportNothing(p.ID)
	c.profiles++
	if c.profiles == 1 {
		c.admitted = refused == nil && p.ID.Name == c.sender
	}

	if !c.admitted || refused != nil { // if the sender itself is refused, the link rejects its frames and reports why
		return nil
	}

	return c.updateProfile(ctx, p.ID.Name, func(stored []byte) []byte {
		if old, err := versions.DecodeProfile(stored); err == nil && p.ID.Name != c.sender && !p.IsNewer(old) {
			return stored
		}
		return encoded
	})
}

// forgetDeclared handles a sender of release 0.4, whose region may have been rolled back to that release. What that region
// declares is no longer known. Its earlier schemas stay, because the values written with them still exist.
func (c *controlReader) forgetDeclared(ctx context.Context) error {
	return c.updateProfile(ctx, c.sender, func(stored []byte) []byte {
		p, err := versions.DecodeProfile(stored)
		if err != nil || p.Declared == nil {
			return stored
		}

		p.Declared = nil
		return p.Encode()
	})
}

// updateProfile replaces the stored profile of a region. This silo's replica has the result when it returns.
func (s *Regions) updateProfile(ctx context.Context, name string, update func(stored []byte) []byte) error {
	key := versions.ProfileKey(name)
	for {
		version, stored, _ := s.Ledger.Get(key)
		next := update(stored)
		if bytes.Equal(next, stored) {
			return nil
		}

		_, err := s.Blocks.Write(ctx, []commit.Read{{Key: key, Version: version}}, []commit.Write{{Key: key, Value: next}})
		stale := errors.Is(err, txnhost.ErrStale) // another link wrote first
		if err == nil || stale {
			_, err = s.CatchUp(ctx)
		}

		if err != nil {
			return commit.LinkUnreachable.Errorf("the ledger of this region does not store the schemas of region %q: %v", name, err)
		}
		if !stale {
			return nil
		}
	}
}

// Lacking returns the sorted names of the linked regions that are not known to declare a global variable on all their silos. That
// includes regions of release 0.4, and regions that have never answered, but not removed regions. It works on any silo, even
// during a network partition. It returns nil on a nil Regions.
func (s *Regions) Lacking(kind string) []string {
	if s == nil {
		return nil
	}
	return s.Builds.RegionsLacking(kind)
}
