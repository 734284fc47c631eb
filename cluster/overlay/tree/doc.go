// Package tree, which is internal, is the bookkeeping of epidemic broadcast trees (Leitão, Pereira and Rodrigues,
// "Epidemic Broadcast Trees", SRDS 2007). It sends nothing and has no clock. Its user owns the neighbours, the messages
// and the time.
// It is an engine, and not for applications: see docs/stability.md.
//
// A node passes a new payload on over its eager links, and announces it over its lazy ones. All links begin eager. A node that
// gets a payload twice prunes a link, so the eager links become a tree. A node that misses an announced payload grafts the link
// to an announcer, which repairs the tree.
//
//	the node gets      it calls                        and then
//	a payload          Missing.Arrived, Tree.Arrived   prunes if told to; forwards a new payload according to Tree.Eager
//	an announcement    Missing.Announced               waits
//	a prune            Tree.Prune
//	a graft            Tree.Graft                      sends the payload
//	a tick             Missing.Due                     sends grafts; calls Tree.Adopt for the first neighbour that answers
//	a lost neighbour   Forest.Forget, Missing.Forget
//
// A Forest has one tree for each root, the node where a payload originates. Such trees are shallow, and remain stable when many
// nodes send at once. The first payload of each root floods: it is sent over every link.
//
// All roots may also share one Tree, as in the paper. Its links work in both directions, so the user calls neither Arrived nor
// Adopt. It calls Prune for the sender of a duplicate, and Graft for the sender of a new payload and for each neighbour that it
// grafts. Then only the very first payload floods, but concurrent payloads can cut the tree until grafts repair it.
//
// Packages cluster/replica and cluster/device use it. Package overlay has trees of its own.
//
// Nothing here is safe for concurrent use. No result depends on the order of a map.
package tree
