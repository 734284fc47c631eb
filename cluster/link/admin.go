package link

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// AdminRequest is what an operator wants of a silo, through ServiceAdmin.
//
//pb:options append=*Append
type AdminRequest struct {
	Op AdminOp `pb:"1,max=AdminReturnRights"`
	// Silo is the store that is to leave, of AdminDrain, or that AdminRemove or AdminReturnRights concerns.
	Silo view.SiloID `pb:"2,max=maxAdminText"`
	// Force removes a silo although it lives.
	Force bool `pb:"3"`
	// Passed says that a silo has passed this on, which is done once.
	Passed bool `pb:"4"`
	// Addrs are the silos that are to found a cluster, of AdminInit and, if any, of AdminAsk.
	Addrs []string `pb:"5,limit=maxFounders,max=maxAdminText"`
}

// AdminOp is what an AdminRequest asks for.
type AdminOp uint8

// The operations.
const (
	AdminAsk          AdminOp = iota + 1 // how far the silo is with being a member of a cluster, and whether AdminInit would be taken
	AdminDrain                           // give everything away and end, at that silo
	AdminRemove                          // take a store out for good, at the leader of the log
	AdminInit                            // found a cluster, at each that founds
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

// AdminStatus says what became of an AdminRequest. Nothing was done of what is not AdminOK.
type AdminStatus uint8

// The statuses.
const (
	AdminOK       AdminStatus = iota + 1 // it is done, or will be
	AdminDenied                          // who asks has not shown to be an operator
	AdminLater                           // nobody can do it now: ask again
	AdminUnknown                         // there is no such silo
	AdminAlone                           // nobody could take what the silo has
	AdminLiving                          // the silo is to be drained first
	AdminMajority                        // most of the voters would be missing
	AdminMember                          // the silo is a member of a cluster
	AdminList                            // the list is none that this silo can found with
)

// Bounds of what an operator may say.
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
