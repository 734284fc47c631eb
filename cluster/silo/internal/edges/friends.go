package edges

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/grant"
	"github.com/martinelli-go/martinelli/cluster/internal/grant/signing"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file gives package gateway what it needs to serve friends: the key that signs grants, and the list of revoked grants. The
// revocation list is a record of ledger 0. Silo.Revoke and Silo.Recheck add to it, and devices that are online are notified. A
// grant is the cluster's signed permission for friends to exchange variables offline. A certificate is its signed statement of
// which principal's device has a key.

// revocationListRecord is where the ledger keeps the revocation list, a grant.Bulletin. There is none before the first
// certificate, so a cluster without friends records no revocations.
var revocationListRecord = commit.StateKey{Grain: wire.NewID(ledgers.PeerKeyRecord.Grain.Kind(), "bulletin"), State: wire.PlaceState}

// friendsConfig returns the gateway's configuration for friends, or nil if the silo serves no friends.
func (s *Edges) friendsConfig() *gateway.FriendsConfig {
	if s.Friends == nil {
		return nil
	}

	return &gateway.FriendsConfig{
		Friends: *s.Friends, Cluster: s.Self.Store.Cluster(), Ledger: s.Ledger, Logger: s.Self.Log, Tally: &s.friendStats,
		Office: s.signerAndRevocationList, CatchUp: s.Past.CatchUp, Applied: s.LedgerLog.WaitApplied, Lineage: s.lineage, Logins: s.Logins,
	}
}

// signerAndRevocationList returns the cluster's signer of grants, and the current revocation list. It creates the revocation list
// if there is none, and catches up with the ledger, so it requires a majority.
func (s *Edges) signerAndRevocationList(ctx context.Context) (authority grant.Signer, b grant.Bulletin, err error) {
	key, err := s.PeerKey(ctx)
	if err == nil && !s.hasRevocationList() {
		err = s.changeRevocationList(ctx, func(b grant.Bulletin) grant.Bulletin {
			b.Serial = max(b.Serial, 1)
			return b
		})
	}

	if err == nil {
		err = s.Past.CatchUp(ctx)
	}

	if err != nil {
		return authority, b, fmt.Errorf("serving friends requires a majority of the silos: %w", err)
	}

	_, value, _ := s.Ledger.Get(revocationListRecord)
	b, err = grant.DecodeBulletin(value)
	b.Lineage = s.lineage(s.Ledger.Pos())

	return signing.NewAuthority(key, s.Self.Store.Cluster()), b, err
}

func (s *Edges) hasRevocationList() bool {
	_, _, exists := s.Ledger.Get(revocationListRecord)
	return exists
}

// lineage returns the restore epoch (a period in the history of ledger 0: see package epochs) of a position that this
// silo has applied, and the end positions of the earlier epochs, newest first. An epoch's After is the last position of the
// previous epoch. With this list, a device can tell without a silo whether the cluster was rolled back between two states.
func (s *Edges) lineage(position uint64) (l grant.Lineage) {
	for _, epoch := range slices.Backward(s.Eras.History().Eras) {
		if epoch.After < position && len(l) < grant.MaxLineage {
			l = append(l, grant.Point{Era: epoch.ID, Position: position})
			position = epoch.After
		}
	}

	if len(l) < grant.MaxLineage {
		l = append(l, grant.Point{Position: position}) // the entries before the first epoch
	}

	return l
}

func (s *Edges) changeRevocationList(ctx context.Context, change func(grant.Bulletin) grant.Bulletin) error {
	return s.changeRecord(ctx, revocationListRecord, func(value []byte) ([]byte, error) {
		b, err := grant.DecodeBulletin(value)
		return change(b).Append(nil), err
	})
}

// everySubject makes endGrants end all certificates and grants.
const everySubject grant.Subject = 0

// endGrants adds a revocation to the revocation list. recorded is false if there is no revocation list, because nothing was ever
// granted. If it is true, the caller sends commandRenewTickets, which notifies the devices.
func (s *Edges) endGrants(ctx context.Context, subject grant.Subject) (recorded bool, err error) {
	// This silo's replica may not have the revocation list yet.
	if s.Friends != nil && !s.hasRevocationList() {
		err = s.Past.CatchUp(ctx)
	}

	recorded = err == nil && s.hasRevocationList()
	if recorded {
		err = s.changeRevocationList(ctx, func(b grant.Bulletin) grant.Bulletin {
			b = b.Revoke(subject, time.Now().UnixNano())
			if subject == everySubject {
				b.Floor = b.Serial // revokes everything with a lower serial number
				b.Revocations = nil
			}

			return b
		})
	}

	if err != nil {
		return false, fmt.Errorf("ending the grants for friends: %w", err)
	}

	return recorded, nil
}

// EndGrants ends all grants for a variable. Devices that are online ask for new grants.
func (s *Edges) EndGrants(ctx context.Context, variable wire.ID) error {
	if s.Kinds[variable.Kind()].Variable() == nil {
		return nil
	}
	if recorded, err := s.endGrants(ctx, grant.OfVariable(signing.Scheme{}, variable)); !recorded {
		return err
	}

	// With the empty principal, which has no tickets (credentials for peers) to renew, the command only sends devices the new
	// revocations. Earlier releases know this command.
	return s.OrderAll(ctx, commandRenewTickets, wire.ID{})
}
