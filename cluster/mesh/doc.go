// Package mesh runs variables, views, processes and invariants on many equal nodes, without silos, leader or majority.
//
// A [Node] is a variable.Place, so declarations and handles are those of silos:
//
//	n, err := mesh.Open(ctx, mesh.Config{Name: "shop", Grains: shop.Grains(), Listen: "127.0.0.1:7101", Join: "127.0.0.1:7100"})
//	…
//	err = shop.Favorites.At(n, "alice").Add(ctx, "merlot")
//
// Reads and writes are local, and work without any neighbour. Nodes that are connected and have an [Interest] in a variable
// converge on it. A node is no grains.Caller: calls of grains and atomic blocks do not compile.
//
// Each process and each invariant runs at every node that was given it and holds what it reads. So repeating an action, also
// much later, must do no harm. docs/mesh.md is the manual, and package meshtest simulates thousands of nodes.
package mesh
