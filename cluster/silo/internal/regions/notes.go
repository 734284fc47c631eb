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
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// A sender puts notes between the frames of a link. They are sealed as frames are, and region.Links never sees them. A note begins
// with a zero byte, which no frame does, and then has its type. A receiver skips the types that it does not know. Release 0.4 knows
// no notes, so a sender writes them only if the request has the option wantsNotes (secret.go).
//
// The stream begins with a statusNote, which is repeated for watch.go. A profileNote has a versions.Profile: first the
// sender's own, and then those that it has of
// other regions, because it forwards their writes too. They are sent again when one changes. A build is in the ledger before it
// writes, and the receiver stores a profile before it reads on. So no write is checked before the schema that it was made with.
// A builtinNote follows them, with the name of a built-in variable that the sender's ledger has taken (builtin.go).

const (
	statusNote, profileNote, builtinNote = 1, 2, 3
	// statusEvery is how often a sender repeats its status.
	statusEvery = 10 * time.Second
)

// senderStatus is the content of a statusNote, in JSON.
type senderStatus struct {
	Clock time.Time `json:"clock"`
	// Linked says that the sender's region has the caller's among its others. The rest is empty otherwise.
	Linked bool `json:"linked,omitempty"`
	// Fetches is the cluster that it last fetched from under the caller's name.
	Fetches string        `json:"fetches,omitempty"`
	Has     commit.Vector `json:"has,omitempty"`
	// InTransfer says that it catches up by states. Has stands still meanwhile.
	InTransfer bool `json:"inTransfer,omitempty"`
}

// noteWriter is the sender's side of the notes of one stream.
type noteWriter struct {
	caller   greeting
	statusAt time.Duration // when the next status is due
	profiles [][]byte      // as last sent
	builtin  []string      // the variables that have had a note
}

// due returns what must be sent ahead of a frame that has been read from the ledger.
func (w *noteWriter) due(s *Regions, now time.Duration, frame []byte) (notes [][]byte, _ error) {
	r := s.Ledger.Region()
	other := r.Other(w.caller.from)
	linked := r.Founded && other != nil && !other.Removed
	if now >= w.statusAt {
		status := senderStatus{Clock: time.Now().UTC(), Linked: linked}
		if linked {
			status.Fetches, status.Has, status.InTransfer = other.ID.Cluster, r.Has(), r.Stage.Sender != ""
			s.hearComplaints(w.caller) // they hold for as long as the stream lasts
		}

		encoded, err := json.Marshal(status)
		if err != nil {
			return nil, err
		}

		notes = append(notes, append([]byte{0, statusNote}, encoded...))
		w.statusAt = now + statusEvery
	}

	if !linked { // the frame is a refusal
		return notes, nil
	}

	profiles, err := s.Builds.Profiles(&r)
	if err != nil {
		return nil, err
	}

	var changed [][]byte
	size := len(frame)
	for _, p := range profiles {
		if !slices.ContainsFunc(w.profiles, func(sent []byte) bool { return bytes.Equal(sent, p) }) {
			changed = append(changed, append([]byte{0, profileNote}, p...))
			size = size + len(p)
		}
	}

	w.profiles = profiles
	if len(changed) > 0 {
		notes = append(notes, region.Announcement(size))
	}

	for _, kind := range r.Families {
		if builtin.Is(kind) && !r.IsDropped(kind) && !slices.Contains(w.builtin, kind) {
			changed = append(changed, append([]byte{0, builtinNote}, kind...))
			w.builtin = append(w.builtin, kind)
		}
	}

	return append(notes, changed...), nil
}

// noteReader is the receiver's side of the notes of one stream.
type noteReader struct {
	*Regions
	sender   string
	profiles int  // how many have been read
	admitted bool // the sender's own profile was that of the expected cluster
}

// nextFrame returns the next frame of the link, after it has handled the notes before that.
func (n *noteReader) nextFrame(ctx context.Context, frames *frames, body io.Reader) ([]byte, error) {
	for {
		b, err := frames.read(body)
		switch isNote := len(b) >= 2 && b[0] == 0; {
		case err != nil:
		case !isNote && frames.count == 1:
			return b, n.forgetDeclared(ctx)
		case !isNote:
			return b, nil
		case b[1] == statusNote:
			err = n.takeStatus(b[2:])
		case b[1] == profileNote:
			err = n.takeProfile(ctx, b[2:])
		case b[1] == builtinNote && n.admitted:
			err = n.take(ctx, string(b[2:]))
		}

		if err != nil {
			return nil, err
		}
	}
}

func (n *noteReader) takeStatus(encoded []byte) error {
	var status senderStatus
	if err := json.Unmarshal(encoded, &status); err != nil {
		return n.invalid(err)
	}

	n.hearStatus(n.sender, status)
	return nil
}

func (n *noteReader) invalid(err error) error {
	return commit.LinkInvalid.Errorf("a message of region %q cannot be read: %v. Run the same release in all regions", n.sender, err)
}

// takeProfile stores the sender's own profile, or one that it forwards and that is news.
func (n *noteReader) takeProfile(ctx context.Context, encoded []byte) error {
	p, err := versions.DecodeProfile(encoded)
	if err != nil {
		return n.invalid(err)
	}

	_, refused := n.Ledger.ExportNothing(p.ID) // the ledger admits the same clusters in both directions
	n.profiles++
	if n.profiles == 1 {
		n.admitted = refused == nil && p.ID.Name == n.sender
	}

	if !n.admitted || refused != nil { // if it is the sender, the link refuses its frames and says why
		return nil
	}

	return n.updateProfile(ctx, p.ID.Name, func(stored []byte) []byte {
		if old, err := versions.DecodeProfile(stored); err == nil && p.ID.Name != n.sender && !p.IsNewer(old) {
			return stored
		}
		return encoded
	})
}

// forgetDeclared is for a sender of release 0.4, whose region may have been rolled back. What that region declares is no longer
// known. Its earlier schemas stay, because their values do.
func (n *noteReader) forgetDeclared(ctx context.Context) error {
	return n.updateProfile(ctx, n.sender, func(stored []byte) []byte {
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
		stale := errors.Is(err, blocks.ErrStale) // another link was first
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

// Lacking returns the sorted names of the linked regions that are not known to declare a global variable on all their silos. A
// region of release 0.4 is among them, and so is one that has never answered. A removed one is not. Any silo can tell, also during
// a cut. It returns nil on a nil Regions.
func (s *Regions) Lacking(kind string) []string {
	if s == nil {
		return nil
	}
	return s.Builds.RegionsLacking(kind)
}
