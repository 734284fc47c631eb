package spanning

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// This file builds the spanning tree. The node with the smallest name is the root. Each node advertises its root and depth to its
// neighbours. As its parent it chooses the neighbour with the smallest root and the shortest path to that root. Net calls
// chooseParent at each tick, and when a link or a neighbour's advertisement changes.

const (
	// maxDepth bounds how long advertisements of a dead root can circulate (count to infinity). Nodes that are further from the
	// root form another tree, and the links between the two trees carry the users' changes.
	maxDepth = 1024
	// holdTicks is the hold-down time: how long a node distrusts long paths to a root that it has lost.
	holdTicks = 3
	maxLost   = 32
	// The depth of a node with a depth penalty (Net.Toll) is rounded up to a multiple of depthPenaltyStep first. So such nodes
	// seem equally near, and those next to the root do not get all the children.
	depthPenaltyStep = 4
)

// advertisement tells a neighbour where a node is in the tree. The zero value means "not advertised yet".
type advertisement struct {
	root  machine.NodeID
	depth uint64
	child bool // the neighbour is its parent
}

func (p advertisement) append(b []byte) []byte {
	depth := p.depth << 1
	if p.child {
		depth++
	}
	return binary.AppendUvarint(binary.AppendUvarint(b, uint64(p.root)), depth)
}

func decodeAdvertisement(b []byte) (advertisement, error) {
	r := reader{b: b}
	root, depth := r.uint(), r.uint()
	if r.bad || len(r.b) > 0 || root == 0 || depth>>1 > maxDepth {
		return advertisement{}, fmt.Errorf("%w: no position in a tree", ErrMalformed)
	}

	return advertisement{machine.NodeID(root), depth >> 1, depth&1 == 1}, nil
}

// tree is a node's own route to the root.
//
// A neighbour that is deeper than this node has ever been may be its descendant, whose path to the root leads through this node.
// Choosing such a parent would close a loop, which would keep a dead root alive. So the node gives up the root instead, and
// accepts such paths only after the loss has had time to propagate. This is the feasibility condition of distance-vector routing.
type tree struct {
	root, parent machine.NodeID
	depth        uint64
	minDepth     uint64 // the smallest depth that the node has had under this root
	lost         []lostRoot
}

type lostRoot struct {
	root            machine.NodeID
	minDepth, until uint64
}

// feasible reports whether the neighbour that has advertised p may be the parent. The advertisement must not be zero. The
// neighbour must not be this node's child, and must be no deeper than this node's minDepth under the same root. The minDepth of a
// lost root still applies for holdTicks.
func (t *tree) feasible(p advertisement) bool {
	if p.root == 0 || p.child || p.depth >= maxDepth || p.root == t.root && p.depth > t.minDepth {
		return false
	}
	return !slices.ContainsFunc(t.lost, func(l lostRoot) bool { return l.root == p.root && p.depth > l.minDepth })
}

func (t *tree) expireLost(now uint64) {
	t.lost = slices.DeleteFunc(t.lost, func(l lostRoot) bool { return l.until <= now })
}

// Root is the name of the root that this node knows.
func (n *Net[S]) Root() machine.NodeID { return n.tree.root }

// InTree reports whether one end of a link is the parent of the other.
func (n *Net[S]) InTree(l *Link[S]) bool {
	return l.peerAdvertised.root != 0 && (l.Peer == n.tree.parent || l.peerAdvertised.child)
}

// Apart reports whether the ends of a link name different roots.
func (n *Net[S]) Apart(l *Link[S]) bool {
	return l.peerAdvertised.root != 0 && l.peerAdvertised.root != n.tree.root
}

// Parent returns the link to the parent, or nil.
func (n *Net[S]) Parent() *Link[S] {
	if i, ok := n.find(n.tree.parent); ok {
		return n.links[i]
	}
	return nil
}

// Children counts the neighbours whose parent this node is.
func (n *Net[S]) Children() (count uint64) {
	for _, l := range n.links {
		if l.peerAdvertised.child {
			count++
		}
	}

	return count
}

// AsNear reports whether a neighbour is as near to the root as the parent.
func (n *Net[S]) AsNear(l *Link[S]) bool {
	parent := n.Parent()
	return parent != nil && l.peerAdvertised == parent.peerAdvertised
}

// Prefer makes a neighbour the parent, unless another one is nearer to the root.
func (n *Net[S]) Prefer(l *Link[S]) {
	n.tree.parent = l.Peer
	n.chooseParent()
}

// chooseParent chooses the parent, and tells the neighbours what has changed for them. It does not wait for a tick.
func (n *Net[S]) chooseParent() {
	if n.Name == 0 {
		return
	}

	t := &n.tree
	root := n.Name
	parent := machine.NodeID(0)
	depth := uint64(0)
	for _, l := range n.links {
		p := l.peerAdvertised

		// Of equally near neighbours, the current parent stays.
		nearer := p.depth+1 < depth || p.depth+1 == depth && l.Peer == t.parent
		if (p.root < root || p.root == root && nearer) && t.feasible(p) {
			root = p.root
			parent = l.Peer
			depth = p.depth + 1
		}
	}

	if parent != 0 && n.Toll != nil && n.Toll(root) > 0 {
		depth = min(((depth+depthPenaltyStep-1)/depthPenaltyStep)*depthPenaltyStep+n.Toll(root), maxDepth)
	}

	// The smallest root wins, so a greater root means that the old root is lost.
	if t.root != 0 && root > t.root {
		t.lost = append(t.lost[max(0, len(t.lost)-maxLost+1):], lostRoot{t.root, t.minDepth, n.ticks + holdTicks})
	}
	if root != t.root || depth < t.minDepth {
		t.minDepth = depth
	}

	t.root = root
	t.parent = parent
	t.depth = depth

	for _, l := range n.links {
		if p := (advertisement{root, depth, l.Peer == parent}); p != l.advertised && l.Open() {
			l.advertised = p
			l.Write(RecordPosition, p.append(nil), 0)
			n.Flush(l)
		}
	}
}
