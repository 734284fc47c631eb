package region

import (
	"fmt"

	"github.com/martinelli-go/martinelli/txn/commit"
)

// A link carries changes from one region to another. Normally those are entries from the sender's log, each with the changes of one
// transaction. If needed entries have left the log (commit.LinkTrimmed), it carries a state transfer instead: the states of all
// shared variables, in chunks.

// A link has two messages. The host carries them as bytes, and refuses longer ones before it reads them.
const (
	// MaxRequest bounds the request that opens a stream, in bytes.
	MaxRequest = 32 << 10
	// MaxFrame bounds each frame of the stream, in bytes.
	MaxFrame = commit.MaxImport
)

// These directives define the wire format of the ledger's types.
//
//pb:message Serial commit.Serial 1=Origin 2=Number 3=Era
//pb:message RegionID commit.RegionID 1=Name,max=commit.MaxRegionName 2=Founder,max=commit.MaxRegionName 3=Cluster,max=commit.MaxRegionName 4=Since
//pb:message Transfer commit.Transfer 1=Era 2=Start,limit=commit.MaxOrigins 3=Done,omitzero,get=commit.DecodeTag
//pb:message Refusal commit.LinkError 1=Cause 2=Text,max=MaxRequest

// request opens a stream. Its versionVector is the receiver's.
//
//pb:options append=*body decode=decodeRequest
type request struct {
	from          commit.RegionID `pb:"1"`
	to            string          `pb:"2,max=commit.MaxRegionName"` // the region that is expected at the address
	versionVector commit.Vector   `pb:"3,limit=commit.MaxOrigins"`
	// stream is the id of the stream. Unless it is 0, it allows the sender to send a state transfer instead of entries. The
	// chunks of the transfer carry this id.
	stream uint64 `pb:"4"`
	// staged is the progress that the state transfer has made in earlier streams.
	staged commit.Transfer `pb:"5"`
}

// frame is one message of a stream. A frame with a link error (the field refusal) is the last.
//
//pb:options append=*body decode=decodeFrame
type frame struct {
	// batch is zero in a frame with a link error, unless its cause is commit.LinkTrimmed.
	batch   commit.Import     `pb:"1,enc=appendImport,dec=commit.DecodeImport,type=commit.Import"`
	refusal *commit.LinkError `pb:"2,once"`
	// missing counts the entries that the receiver lacks and that have left the sender's log.
	missing uint64 `pb:"3"`
	// announces is the size of the next frame, if that frame is large. No other field is set then.
	announces uint64 `pb:"4,max=MaxFrame"`
}

func appendImport(b []byte, c commit.Import) []byte { return c.Append(b) }

func readRequest(b []byte) (request, error) {
	if len(b) > MaxRequest {
		return request{}, fmt.Errorf("it has more than %d bytes", MaxRequest)
	}
	return decodeRequest(b)
}

func readFrame(b []byte) (frame, error) {
	if len(b) > MaxFrame {
		return frame{}, fmt.Errorf("it has more than %d bytes", MaxFrame)
	}
	return decodeFrame(b)
}
