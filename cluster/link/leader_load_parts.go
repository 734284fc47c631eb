package link

import (
	"context"
	"time"
)

// This file loads a state that is larger than a message. Such a state can exist, because a grain on the leader's silo commits
// without a message. Once the grain or the leadership has moved, it must still be readable.

// loadInParts repeats an OpLoad whose reply was too large. It starts over if the state changes between two parts.
func (l *Leader) loadInParts(ctx context.Context, whole *LeaderRequest) (*LeaderReply, error) {
	request := *whole
	request.InParts = true

	var joined *LeaderReply
	for {
		part, _, err := l.do(ctx, &request, time.Time{})
		if err != nil {
			return nil, err
		}

		switch {
		case request.Offset == 0:
			joined = part
		case part.Version != joined.Version:
			request.Offset = 0
			continue
		default:
			joined.Value = append(joined.Value, part.Value...)
			joined.More = part.More
		}

		if !joined.More {
			return joined, nil
		}
		request.Offset = uint64(len(joined.Value))
	}
}

// PartOf cuts the reply to an OpLoad down to the part that the request asks for, of at most maxBytes.
func (r *LeaderRequest) PartOf(reply *LeaderReply, maxBytes int) *LeaderReply {
	if !r.InParts {
		return reply
	}

	rest := reply.Value[min(r.Offset, uint64(len(reply.Value))):]
	size := min(len(rest), maxBytes)
	reply.Value = rest[:size:size]
	reply.More = size < len(rest)

	return reply
}
