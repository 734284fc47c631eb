// Package chat has rooms in which people talk.
//
// What is said goes through a stream, which keeps it: whoever comes later reads it from there, from any position. The
// grain of a room receives the same events, and tells those who are online through observers.
package chat

import (
	"context"
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc -ts grain_gen.ts .

// Errors of what people enter.
var (
	ErrRoom = errors.New("the name of a room has 1 to 40 letters, digits, hyphens and underscores, such as lobby")
	ErrName = errors.New("a name has 1 to 40 characters on one line")
	ErrText = errors.New("a message has 1 to 2,000 characters")
)

// RoomName is the name of a room.
type RoomName string

// Check returns ErrRoom for what cannot be the name of a room.
func (n RoomName) Check() error {
	odd := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_' }
	if !fits(string(n), 40) || strings.ContainsFunc(string(n), odd) {
		return ErrRoom
	}
	return nil
}

func fits(s string, most int) bool {
	return utf8.ValidString(s) && strings.TrimSpace(s) != "" && utf8.RuneCountInString(s) <= most
}

// Message is what somebody says in a room.
type Message struct {
	Who, Text string
	Sent      time.Time // Say sets it
}

func (m Message) check() error {
	if !fits(m.Who, 40) || strings.ContainsFunc(m.Who, unicode.IsControl) {
		return ErrName
	}
	if !fits(m.Text, 2000) {
		return ErrText
	}

	return nil
}

// Messages keeps what is said in each room.
var Messages = stream.By[RoomName](stream.Of[Message]("chat"))

// Like says that somebody likes a message.
type Like struct {
	Who string
	At  stream.Position
}

// Rooms lists the rooms that people have made.
var Rooms = variable.GSet[RoomName]("rooms")

// Likes has the likes of each room.
var Likes = variable.By[RoomName](variable.Set[Like]("likes"))

// Guest is somebody who is online.
type Guest interface {
	grains.Observer
	// Said tells what was said in the room. After is the position of the message before it: a guest who has not had that one
	// reads the stream from where it was.
	Said(ctx context.Context, m Message, at, after stream.Position)
}

// Room is where people talk. Its key is its name.
type Room interface {
	grains.Keyed[RoomName]
	// Enter has a guest told of all later messages for Stay, and returns where those before them are.
	Enter(ctx context.Context, g GuestRef) (Past, error)
	Leave(ctx context.Context, g GuestRef) error
	Say(ctx context.Context, m Message) error
	// History returns where the messages are, for those who read the stream themselves.
	//
	//grain:readonly
	History(ctx context.Context) (Past, error)
}

// Stay is for how long a guest is in a room. Who stays enters again before it ends.
const Stay = 2 * time.Minute

// Past is where the messages of a room are in the stream.
type Past struct {
	Recent stream.Position // before the last few messages
	Last   stream.Position
}

// shown is how many messages somebody sees who enters.
const shown = 50

// log is what a room knows of its messages.
type log struct {
	Positions []stream.Position // of the last messages, and the one before them
}

func (l log) past() Past {
	if len(l.Positions) == 0 {
		return Past{}
	}

	p := Past{Last: l.Positions[len(l.Positions)-1]}
	if len(l.Positions) > shown {
		p.Recent = l.Positions[0]
	}

	return p
}

type room struct {
	grains.Implements[Room]
	guests grains.State[grains.Observers[GuestRef]]
	log    grains.State[log]
}

func (r *room) Enter(ctx context.Context, g GuestRef) (Past, error) {
	if err := r.Key().Check(); err != nil {
		return Past{}, err
	}
	r.guests.Value.Add(g, Stay)
	return r.log.Value.past(), r.guests.Save(ctx)
}

func (r *room) History(context.Context) (Past, error) { return r.log.Value.past(), r.Key().Check() }

func (r *room) Leave(ctx context.Context, g GuestRef) error {
	if err := r.Key().Check(); err != nil {
		return err
	}
	r.guests.Value.Remove(g)
	return r.guests.Save(ctx)
}

func (r *room) Say(ctx context.Context, m Message) error {
	if err := r.Key().Check(); err != nil {
		return err
	}
	if err := m.check(); err != nil {
		return err
	}

	m.Sent = time.Now()
	return Messages.At(r, r.Key()).Publish(ctx, m)
}

// OnMessage tells the guests. A message can come again: its position says so.
//
//grain:subscribe Messages
func (r *room) OnMessage(ctx context.Context, m Message, at stream.Position) error {
	last := r.log.Value.past().Last
	if at <= last {
		return nil
	}

	before := r.log.Value.Positions
	all := append(before, at)
	r.log.Value.Positions = all[max(0, len(all)-shown-1):]
	if err := r.log.Save(ctx); err != nil {
		r.log.Value.Positions = before // or the next try would take the message for a duplicate
		return err
	}

	r.guests.Value.Notify(func(g GuestRef) error { return g.Said(ctx, m, at, last) })
	return nil
}
