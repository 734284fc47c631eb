// Package wine is a shop that recommends wines: grains for its customers and cellars, variables for what
// they like, what is recommended to them and what they have bought, a dataflow for which wines are liked
// together, a process that classifies photographs, and one that recommends. A silo hosts [Shop]. The command
// cmd/wine runs it on three silos, kills one, and checks every figure against a recomputation.
// A customer's device hosts [Device], as the page of cmd/page does; [CustomerMay], [OnlyWines] and [CustomerMayRead] say what it may do.
//
// The three classes of state, and who keeps what:
//
//	convergent     Photos, Thumbnails, Verdicts, Favorites, Recs, Orders; the views Likes and Together,
//	               derived from Favorites
//	exclusive      User, Picture and Cellar, which answer one call at a time
//	transactional  a user's wallet, a picture's bytes and a cellar's shelf, changed in atomic blocks together
//	               with variables
//
// The way of a photograph: User.Upload stores it in a Picture and adds its hash to Photos; the process
// classify recognises the wine, and writes Verdicts and Favorites. From there it goes the way of a rating.
//
// The way of a rating: User.Rate adds to Favorites; the change travels through Likes and Together; the
// process recommend runs again, for that user at once and for the others in the next round, and writes
// Recs.
//
// The way of a purchase: one atomic block takes the wine off the buyer's recommendations, a bottle from
// the cellar and its price from the wallet, and writes the order; all of it happens, or nothing. Guests pay
// by card instead, through a saga: see package checkout.
package wine
