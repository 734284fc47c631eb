package link

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// The messages of ServiceAdmin. cluster.Operator sends them to drain or remove a silo, to found a cluster, and to return the
// rights of a removed store. The replies of backups and dead letters use AdminStatus too.

// AdminRequest is what an administrator wants of a silo, through ServiceAdmin.
//
//pb:options append=*Append
type AdminRequest struct {
	Op AdminOp `pb:"1,max=AdminReturnRights"`
	// Silo is the store that AdminDrain, AdminRemove or AdminReturnRights concerns.
	Silo view.SiloID `pb:"2,max=maxAdminText"`
	// Force removes a silo although it lives.
	Force bool `pb:"3"`
	// Passed says that a silo has forwarded the request. It is not forwarded again.
	Passed bool `pb:"4"`
	// Addrs are the silos that are to found a cluster, of AdminInit and, if any, of AdminAsk.
	Addrs []string `pb:"5,limit=maxFounders,max=maxAdminText"`
}

// AdminOp is what an AdminRequest asks for.
type AdminOp uint8

// The operations.
const (
	AdminAsk          AdminOp = iota + 1 // whether the silo belongs to a cluster yet, and whether it would accept AdminInit
	AdminDrain                           // give everything away and end, at that silo
	AdminRemove                          // take a store out for good, at the leader of the log
	AdminInit                            // found a cluster; sent to each founder
	AdminReturnRights                    // stop holding back the rights of a removed store to bounded counters
)

// AdminReply answers an AdminRequest.
//
//pb:options append=*Append
type AdminReply struct {
	Status AdminStatus `pb:"1,max=AdminList"`
	Detail string      `pb:"2"` // of what is not AdminOK: what is wrong, and what to do

	// How the silo is, of AdminAsk and AdminInit: its store, the address by which others know it, the cluster
	// that it founded or joined, if any, and whether it waits for one to join.
	Silo    view.SiloID `pb:"3,max=maxAdminText"`
	Addr    string      `pb:"4,max=maxAdminText"`
	Cluster string      `pb:"5,max=maxAdminText"`
	Waiting bool        `pb:"6"`
}

// AdminStatus says what became of an AdminRequest. Unless it is AdminOK, nothing was done.
type AdminStatus uint8

// The statuses.
const (
	AdminOK       AdminStatus = iota + 1 // it is done, or will be
	AdminDenied                          // the caller has not proved to be an administrator
	AdminLater                           // nobody can do it now: ask again
	AdminUnknown                         // there is no such silo
	AdminAlone                           // nobody could take what the silo has
	AdminLiving                          // the silo is to be drained first
	AdminMajority                        // most of the voters would be missing
	AdminMember                          // the silo is a member of a cluster
	AdminList                            // this silo cannot found a cluster with that list
)

// Bounds of what an administrator may send.
const (
	maxFounders  = 64
	maxAdminText = 1 << 8 // bytes of an address or an id
)

// DecodeAdminRequest decodes a request, from anybody. It takes exactly what Append makes.
func DecodeAdminRequest(b []byte) (*AdminRequest, error) {
	r := &AdminRequest{}
	if err := takeAdminRequest(b, r); err != nil || r.Op == 0 || !bytes.Equal(b, r.Append(nil)) {
		return nil, cmp.Or(err, errNotCanonical)
	}
	return r, nil
}

// DecodeAdminReply decodes a reply, from anybody. It takes exactly what Append makes.
func DecodeAdminReply(b []byte) (*AdminReply, error) {
	r := &AdminReply{}
	if err := takeAdminReply(b, r); err != nil || r.Status == 0 || !bytes.Equal(b, r.Append(nil)) {
		return nil, cmp.Or(err, errNotCanonical)
	}
	return r, nil
}

var errNotCanonical = errors.New("not in its canonical form: a field is missing, unknown to this version, there twice or out of order")
