package chat

import "github.com/martinelli-go/martinelli/grains/rules"

// Rules lets the web processes use rooms, and read what was said. Nobody publishes but a room, which checks each message first.
// Devices may do nothing, because the name in a message is believed.
func Rules() []rules.Rule {
	return []rules.Rule{
		rules.Call(GetRoom, Room.Enter, rules.ByPort),
		rules.Call(GetRoom, Room.Leave, rules.ByPort),
		rules.Call(GetRoom, Room.Say, rules.ByPort),
		rules.Read(Messages, rules.ByPort),
	}
}
