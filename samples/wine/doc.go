// Package wine is a shop that recommends wines. It has grains for customers and cellars, and variables for each customer's
// favourites, recommendations and orders. A dataflow counts which wines are liked together. One process classifies photographs,
// and another computes recommendations.
//
// A silo hosts [Shop]. The command cmd/wine runs the shop on three silos, kills one, and checks every figure against a
// recomputation. A customer's device hosts [Device], as the page in cmd/page does. [CustomerMay], [OnlyWines] and
// [CustomerMayRead] define what a device may do.
//
// The shop uses three classes of state:
//
//	convergent     Photos, Thumbnails, Verdicts, Favorites, Recs, Orders; the views Likes and Together,
//	               derived from Favorites
//	exclusive      User, Picture and Cellar, which answer one call at a time
//	transactional  a user's wallet, a picture's bytes and a cellar's shelf, changed in transactions together
//	               with variables
//
// When a customer uploads a photograph, User.Upload stores it in a Picture and adds its hash to Photos. The process classify
// recognises the wine, and writes Verdicts and Favorites. From there, the change propagates like a rating.
//
// When a customer rates a wine, User.Rate adds it to Favorites, and the change propagates through Likes and Together. The process
// recommend then runs again and writes Recs: immediately for that customer, and at most once per [Round] for the others.
//
// A purchase is one transaction. It removes the wine from the buyer's recommendations, takes a bottle from the cellar and its
// price from the wallet, and writes the order. Guests pay by card instead, through a saga: see package checkout.
package wine
