// Package chat has rooms in which people talk.
//
// Messages are published to a stream, which stores them, so that people who come later can read them from any position. The grain
// of a room subscribes to the same stream, and notifies the people who are online through observers.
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

// Errors for invalid user input.
var (
	ErrRoom = errors.New("the name of a room has 1 to 40 letters, digits, hyphens and underscores, such as lobby")
	ErrName = errors.New("a name has 1 to 40 characters on one line")
	ErrText = errors.New("a message has 1 to 2,000 characters")
)

// RoomName is the name of a room.
type RoomName string

// Check returns ErrRoom if n is not a valid room name.
func (n RoomName) Check() error {
	isInvalid := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) && r != '-' && r != '_' }
	if !fits(string(n), 40) || strings.ContainsFunc(string(n), isInvalid) {
		return ErrRoom
	}
	return nil
}

func fits(s string, maxRunes int) bool {
	return utf8.ValidString(s) && strings.TrimSpace(s) != "" && utf8.RuneCountInString(s) <= maxRunes
}

// Message is a chat message in a room.
type Message struct {
	Who, Text string
	Sent      time.Time // set by Say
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

// Messages stores the messages of each room.
var Messages = stream.By[RoomName](stream.Of[Message]("chat"))

// Like records that a user likes a message.
type Like struct {
	Who string
	At  stream.Position
}

// Rooms lists the rooms that people have created.
var Rooms = variable.GSet[RoomName]("rooms")

// Likes has the likes of each room.
var Likes = variable.By[RoomName](variable.Set[Like]("likes"))

// Guest is somebody who is online.
type Guest interface {
	grains.Observer
	// Said delivers a new message of the room. The argument after is the position of the previous message. A guest who has missed
	// that message reads the stream from its own last position.
	Said(ctx context.Context, m Message, at, after stream.Position)
}

// Room is where people talk. Its key is its name.
type Room interface {
	grains.Keyed[RoomName]
	// Enter subscribes a guest to new messages for the duration Stay, and returns the stream positions of the earlier messages.
	Enter(ctx context.Context, g GuestRef) (Past, error)
	Leave(ctx context.Context, g GuestRef) error
	Say(ctx context.Context, m Message) error
	// History returns the stream positions of the messages, for clients that read the stream themselves.
	//
	//grain:readonly
	History(ctx context.Context) (Past, error)
}

// Stay is how long a guest's subscription lasts. To renew it, call Enter again before it expires.
const Stay = 2 * time.Minute

// Past holds the stream positions of a room's recent messages.
type Past struct {
	Recent stream.Position // the position before the last few messages
	Last   stream.Position
}

// historySize is how many earlier messages a guest sees on entering a room.
const historySize = 50

// log is the state in which a room tracks its messages.
type log struct {
	Positions []stream.Position // the positions of the last messages, and of the one before them
}

func (l log) past() Past {
	if len(l.Positions) == 0 {
		return Past{}
	}

	p := Past{Last: l.Positions[len(l.Positions)-1]}
	if len(l.Positions) > historySize {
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

// OnMessage notifies the guests. A message can be delivered again, so duplicates are detected by their position.
//
//grain:subscribe Messages
func (r *room) OnMessage(ctx context.Context, m Message, at stream.Position) error {
	last := r.log.Value.past().Last
	if at <= last {
		return nil
	}

	before := r.log.Value.Positions
	all := append(before, at)
	r.log.Value.Positions = all[max(0, len(all)-historySize-1):]
	if err := r.log.Save(ctx); err != nil {
		r.log.Value.Positions = before // otherwise the next attempt would treat the message as a duplicate
		return err
	}

	r.guests.Value.Notify(func(g GuestRef) error { return g.Said(ctx, m, at, last) })
	return nil
}
