package session

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/martinelli-go/martinelli/grains/wire"
)

// The first frame in each direction is the handshake message: the magic string and a protobuf message (type greeting). Fields that
// a side does not know are skipped, so the message can grow without a new version.

const magic = "martinelli\n"

// The versions of the protocol that this build supports.
const oldestVersion, newestVersion uint64 = 1, 1

// maxDetail bounds the text of a refusal or of a session's end, in bytes.
const maxDetail = 1 << 10

// Hello is the first message of the side that has dialled.
type Hello struct {
	// Token identifies the caller. It may be empty.
	Token string
	// Seen is what a device or a client has seen of its cluster's history. From it, the silo can tell whether the cluster has
	// lost any of that.
	Seen string
}

// Welcome is a silo's reply to a node that it admits.
type Welcome struct {
	// Cluster is the cluster's id, and Principal is the identity under which the silo knows the node.
	Cluster, Principal string
	// Now is the silo's clock, in Unix nanoseconds.
	Now int64
	// MaxMessage is the silo's limit for the arguments of a call or one change, in bytes.
	MaxMessage int
	// Past answers Hello.Seen. Package device defines the format of both.
	Past string
}

//pb:options order=1-7,10-11,8,12
type greeting struct {
	oldest  uint64 `pb:"1"`
	newest  uint64 `pb:"2"`
	Hello   `pb:"3=Token 10=Seen"`
	Welcome `pb:"4=Cluster 5=Principal 6=Now 7=MaxMessage,get=sizeOf 11=Past"`
	refused Refused         `pb:"8=Reason,get=reasonOf 9=Detail"`
	over    *wire.OverQuota `pb:"12,omitempty,enc=.Append,get=wire.DecodeOverQuota,type=wire.OverQuota"` // why it is refused as Full; may be nil
}

func (g greeting) encode() []byte {
	g.refused.Detail = truncateDetail(g.refused.Detail)
	return putGreeting([]byte(magic), &g)
}

func sizeOf(f wire.Field) (int, error) {
	n, err := f.Uint()
	return int(min(n, 1<<30)), err
}

func reasonOf(f wire.Field) (Reason, error) {
	n, err := f.Uint()
	return Reason(min(n, 255)), err
}

func decodeHandshake(frame []byte) (g greeting, err error) {
	b, ok := bytes.CutPrefix(frame, []byte(magic))
	if !ok {
		return g, fmt.Errorf("%w. Check that the URL is that of Silo.Edges", ErrProtocol)
	}
	if err := consumeGreeting(b, &g); err != nil {
		return g, fmt.Errorf("%w: its greeting: %v", ErrProtocol, err)
	}

	return g, nil
}

// checkVersion returns an error if this build shares no protocol version with the side that has sent g.
func (g greeting) checkVersion() error {
	if g.oldest <= newestVersion && g.newest >= oldestVersion {
		return nil
	}
	return &Refused{Incompatible, fmt.Sprintf("one side speaks versions %d to %d of the protocol, the other %d to %d",
		g.oldest, g.newest, oldestVersion, newestVersion)}
}

func (g greeting) send(ctx context.Context, c Conn) error {
	g.oldest = oldestVersion
	g.newest = newestVersion
	frame := g.encode()
	if len(frame) > MaxFrame {
		return fmt.Errorf("the greeting has %d bytes, of %d at most. Use a shorter token or principal: %w", len(frame), MaxFrame, wire.ErrTooLarge)
	}

	return c.Write(ctx, frame)
}

func awaitHandshake(ctx context.Context, c Conn) (greeting, error) {
	frame, err := c.Read(ctx)
	if err != nil {
		return greeting{}, fmt.Errorf("waiting for the greeting: %w", err)
	}
	return decodeHandshake(frame)
}

// Greet sends a hello on a connection that this side has dialled, and waits for the answer. A refusal is a *Refused. After any
// error the caller closes the connection.
func Greet(ctx context.Context, c Conn, h Hello) (Welcome, error) {
	if err := (greeting{Hello: h}).send(ctx, c); err != nil {
		return Welcome{}, err
	}

	g, err := awaitHandshake(ctx, c)
	switch {
	case err != nil:
		return Welcome{}, err
	case g.refused.Reason != 0 && g.over != nil:
		return Welcome{}, &refusedOverQuota{&g.refused, g.over}
	case g.refused.Reason != 0:
		return Welcome{}, &g.refused
	}

	return g.Welcome, g.checkVersion()
}

// AwaitHello waits for the handshake message of the side that has dialled. If the error is a *Refused, pass it to [Refuse].
func AwaitHello(ctx context.Context, c Conn) (Hello, error) {
	g, err := awaitHandshake(ctx, c)
	if err != nil {
		return Hello{}, err
	}
	return g.Hello, g.checkVersion()
}

// Admit answers a hello. The session may start when it has returned.
func Admit(ctx context.Context, c Conn, w Welcome) error { return greeting{Welcome: w}.send(ctx, c) }

// Refuse answers a hello, and closes the connection. The reason goes in a frame, because browsers cannot see the HTTP
// status of a WebSocket.
func Refuse(ctx context.Context, c Conn, refusal *Refused) {
	greeting{refused: *refusal}.refuse(ctx, c)
}

// RefuseOverQuota is Refuse for a principal that has too many sessions. The error of Greet is a *Refused and a *wire.OverQuota.
func RefuseOverQuota(ctx context.Context, c Conn, overQuota *wire.OverQuota) {
	greeting{refused: Refused{Full, "the principal has used up its quota (Sessions)"}, over: overQuota}.refuse(ctx, c)
}

type refusedOverQuota struct {
	refused *Refused
	over    *wire.OverQuota
}

func (e *refusedOverQuota) Error() string   { return e.refused.Error() }
func (e *refusedOverQuota) Unwrap() []error { return []error{e.refused, e.over} }

func (g greeting) refuse(ctx context.Context, c Conn) {
	defer c.Close()

	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()

	err := g.send(ctx, c)
	for err == nil { // Closing first could reset the connection before the other side has read the reason.
		_, err = c.Read(ctx)
	}
}

// truncateDetail returns text as valid UTF-8 of at most maxDetail bytes, so that it can be sent as a reason.
func truncateDetail(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxDetail)], "")
}
