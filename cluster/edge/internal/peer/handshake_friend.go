//go:build !js

package peer

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/cluster/session/peering"
)

// friendProtocol is the protocol name (ALPN) of a connection between friends. Earlier releases refuse it.
const friendProtocol = "martinelli-friend/1"

// friendTLS returns a configuration that encrypts with a throwaway key, but does not authenticate. Both sides then call
// authenticateFriend.
func friendTLS() *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, SessionTicketsDisabled: true, InsecureSkipVerify: true, NextProtos: []string{friendProtocol},
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			_, key, err := ed25519.GenerateKey(nil)
			if err != nil {
				return nil, err
			}
			return certificateOf(key)
		},
	}
}

// authenticateFriend has each side sign a secret of this connection (RFC 9266) and its own id, so a proof cannot be replayed on
// another connection or by the other side. The dialler goes first, so that a listening node reveals its principal only to devices
// of its cluster.
func (p *Peers) authenticateFriend(ctx context.Context, c session.Conn, state tls.ConnectionState,
	credentials *grant.Credentials, node peering.NodeID, dialled bool) (identity, error) {
	secret, err := state.ExportKeyingMaterial("EXPORTER-Channel-Binding", nil, 32)
	if err != nil {
		return identity{}, err
	}

	binding := func(signer peering.NodeID) []byte { return append(signer[:], secret...) }
	prove := func() error { return c.Write(ctx, credentials.Prove(binding(p.id))) }
	if dialled {
		if err := prove(); err != nil {
			return identity{}, handshakeError(err)
		}
	}

	proof, err := c.Read(ctx)
	if err != nil {
		return identity{}, fmt.Errorf("%w (the other has ended the connection)", ErrNoFriend)
	}

	remote, err := p.checkFriend(credentials, node, proof, binding(node))
	if err == nil && !dialled {
		err = prove()
	}

	remote.keepExisting = p.hasLowerID(node)
	return remote, err
}
