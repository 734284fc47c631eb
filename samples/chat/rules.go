package chat

import (
	"context"

	"github.com/martinelli-go/martinelli/grains/rules"
)

// Rules lets the web processes use rooms and read messages. Only a room can publish, and it validates each message first.
// Browsers that connect directly to a silo can post and like messages only under the name that they have signed in with.
func Rules() []rules.Rule {
	ownMessage := func(_ context.Context, r rules.Request[RoomName], m Message) (bool, error) {
		return m.Who == r.Principal, nil
	}
	ownLike := func(_ context.Context, r rules.Request[RoomName], l Like) (bool, error) {
		return l.Who == r.Principal, r.Key.Check()
	}
	validRoomName := func(_ context.Context, _ rules.Request[rules.Single], n RoomName) (bool, error) {
		return true, n.Check()
	}
	return []rules.Rule{
		rules.Call(GetRoom, Room.Enter, rules.ByPort),
		rules.Call(GetRoom, Room.Leave, rules.ByPort),
		rules.Call(GetRoom, Room.Say, rules.ByPort),
		rules.Read(Messages, rules.ByPort),

		rules.Call(GetRoom, Room.History, rules.SignedIn),
		rules.CallWith(GetRoom, Room.Say, rules.SignedIn, ownMessage),
		rules.Read(Messages, rules.SignedIn),
		rules.Read(Rooms, rules.SignedIn),
		rules.Add(Rooms, rules.SignedIn, validRoomName),
		rules.Read(Likes, rules.SignedIn),
		rules.Add(Likes, rules.SignedIn, ownLike),
		rules.Remove(Likes, rules.SignedIn, ownLike),
	}
}
