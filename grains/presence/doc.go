// Package presence shares short-lived values in rooms, such as cursors and who is online. The values are never written
// to the ledger or to disk.
//
//	var Cursors = presence.By[string](presence.Of[Cursor]("cursors"))
//
//	me, err := Cursors.Enter(ctx, client, "doc-17")
//	defer me.Leave()
//	err = me.Set(Cursor{Line: 3})
//	for others, err := range me.Others(ctx) { … }
//
// A room is a grain that keeps the values in memory. Each member keeps renewing its own value, so a room that has moved
// to another silo is repopulated. That happens immediately for members that watch, and within 5 seconds for the others.
// Leave a room before you close the member's client or device. Otherwise its value stays for up to 15 seconds.
//
// # Limits and cost
//
//   - An encoded value can have up to 2 KiB. All values of a room together must fit in silo.Config.MaxMessage, as they
//     do with the default.
//   - A room can have up to 256 values and 1,024 watchers. A removed value counts for 15 more seconds. Once half of a
//     room's values or watchers are taken, the sessions of each principal are limited to four.
//   - The sessions of one principal can publish up to 4,096 values per family and silo. A member that exceeds a limit
//     retries.
//   - A change costs one call per watcher. A watch waits for up to 5 seconds, which metrics report as the duration of a
//     call.
//
// # Permissions
//
// rules.Read allows seeing the others, and rules.Show allows publishing a value. Its Which predicate sees the value.
// Config.Authorize is asked about the methods Show, Hide and Watch. AuthorizeRead is asked about Watch too, with the room as its
// Variable. Each call is checked, and counts against the quotas. So a user who loses a permission gets at most one more response,
// even after Silo.Recheck.
//
// # Changing a room
//
// During a rolling upgrade, a field is dropped if the room's silo lacks it. The code generator, grainc, refuses a changed type. A
// room may be renamed or removed.
//
// # HTTP
//
// A room has three methods at POST /grains/NAME/{key}/METHOD. The OpenAPI document and gRPC leave them out.
//
//	Show   member, number, value   member is a random string, and number grows with each call. Repeat it every 5 seconds
//	Hide   member, number
//	Watch  member, after           waits for changes after a version, at first 0
//
// The reply of Watch has the fields version, peers, and gone, which lists the ids of the members that have left or hidden their
// values. If the field whole is true, peers is the complete list, and all other members are gone.
package presence

// For maintainers: presence.go has the declarations, kind.go the three methods and their messages, member.go the caller's side,
// and room.go the grain.
//
// # Terms
//
// A member is one participant in a room, from Enter to Leave. It publishes a value (the method Show), and watches the values of
// the others. A peer here is another member as a watcher sees it. A room's version counts its changes. The message types are
// showRequest (the argument of Show and Hide), watchRequest (the argument of Watch) and roomUpdate (the reply of Watch). A
// session is a connection through Silo.Edges or Silo.API.
