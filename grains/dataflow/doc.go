// Package dataflow provides derived state: views, which are the outputs of incremental operators over variables, and
// processes, which compute what operators cannot.
//
//	var Likes = flow.CountBy("likes", flow.Each(Favorites), func(e flow.Entry[UserID, WineID]) WineID { return e.Value })
//
//	likes, err := dataflow.On(c, Likes).All(ctx)
//
// Graphs are declared with package flow. Each operator is placed on a silo by the hash of its name. When a variable
// changes, only the difference travels through the graph. If an operator's silo dies, the operator starts again on
// another one, from the variables, and its readers receive the difference.
//
// # Views
//
// A silo or client that reads an operator's output keeps a copy, which follows the output. Reads are local after the
// first. A view lags behind its variables by the time that messages take; its frontier says how far it has come.
//
// If all sources of a view are on every silo (variable.Everywhere), a reader that is cut off from the operators has a silo
// on its own side compute the view. [In] reads sorted pages from an operator, without a copy.
//
// # Processes
//
// A process is a function that reads variables and views, and writes variables. It runs on one silo at a time, and
// again whenever something that it has read changes: at once for a variable, in rounds for a view. What it assigns
// is written as the difference to what it wrote last. [Invariant], [Trigger], [Bind] and [Move] declare processes, too.
package dataflow
