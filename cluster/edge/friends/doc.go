// Package friends lets an edge node exchange variables with the devices of other principals, while no silo is reachable:
//
//	n, err := edge.Open(ctx, edge.Config{Grains: Shared(), Dir: "alice", Sync: url, Friends: friends.Enable(friends.Config{})})
//	...
//	err = n.Share(ctx, Lists.At(n, "picnic"))
//
// The silos need silo.Config.Friends. It is a package of its own so that other pages link no signatures. See docs/friends.md.
//
// # Grants
//
// A device passes on what it has from others, also to the other devices of its own principal. Views and processes on the device
// follow the changes of friends. When a friend hands a change in, rules and hooks see the author as the principal, and the
// author's quotas count.
//
// A revoked principal loses its grants by the silos' signed list of revocations. A login that is refused during its session
// counts as a revocation. Without Revoke or Recheck no device hears that a right is gone, and the grant lasts until it expires.
// A device whose clock is set back accepts a grant for longer. The list has the last 2,048 revocations. One that drops out ends
// all older grants, of everybody. Between two fetches of the list, a device waits a quarter of a second for each entry.
//
// A restored cluster signs with another key, so its devices and those of the old one are no friends. After a start from old
// copies of the directories, devices and silos ignore what rests on the lost time. Each device hands back its own changes, also
// those that a friend had handed in. It keeps what it shares, and gets new grants.
//
// # What a dishonest friend can do
//
// Besides what docs/friends.md lists, these attempts fail:
//
//   - To learn the names of what you share. It can read a name only if its own grants overlap with it.
//   - To remove in advance what anybody adds later. A change says what its author had, and your device checks that. If the
//     change would remove more, devices give it up, and silos take it from no friend.
//   - To make a counter overflow. Your device checks each amount as a replica does. Amounts above 2²⁴ of one principal wait
//     when they add up to 2⁵⁹. A counter inside an ORMap wraps around beyond 64 bits, as it does on silos.
//   - To flood a device. After a burst, the device reads up to 10,000 messages or 10 MB a second of one principal, and fewer if
//     they are costly.
//   - To date a write in the future. A device takes it only when that time has come, so that a write which replaces it wins. So
//     if a friend's clock is more than a second ahead, its writes of registers and maps show late, by up to twice that lead.
//     Its later changes of the same variable wait behind them.
//   - To get another's change refused. Silos record a denial only when the author's own device hands the change in.
//   - To send a change that never takes effect. The device gives it up after a minute online.
//
// If a friend signs two versions of a change, your removal of the one can hit the other, but nothing of anybody else. A friend
// who has the other version may get your removal, and your later changes of that variable, only through the silos.
//
// A friend can tell others what it may read. Any user of the cluster who connects to a device learns its principal, how many
// things it shares, and whether two devices share the same. A group carries hashes of the names of its author's other variables
// with pending changes, and the lengths of those that are shared. A signed state has hashes of the names and families of the
// variables that groups have changed with it. The list of revocations has hashes too. These confirm a name that somebody
// guesses. The device's key is in its database, which is not encrypted.
//
// # Order
//
// A change shows only after the changes that it needs.
//
//   - A single change does not wait for its author's earlier changes of other variables. If a rule requires those, only the
//     author can hand it in.
//   - A pending group has one signature, and counts only whole. It goes only to a friend who shares all its variables, and
//     later changes of these variables wait behind it. The silos apply it after all that its author had shown, also after
//     changes that are not shared. Until the author has handed those in, friends show the group, but cannot hand it in.
//   - A device shows a group only after the changes that waited before it, of all variables that it and the author share. That
//     includes new keys of a range. If the author shares a wider range, a change anywhere in that range keeps the group from
//     showing.
//   - Other devices of your own principal get a change that rests on a friend's only if they share its variable, or through the
//     silos. If it is a group, that holds for all your changes until the friend's is applied.
//
// # Applied groups
//
// Once the silos have applied a group, it travels in the signed states of its variables. Each state says which other variables
// its groups have changed, and a device takes it only together with those that it holds. So neither a dishonest friend nor one
// who shares less can make the device show a part. A friend's state waits if it contains a group that the device lacks, and:
//
//   - the group has changed a variable that the device holds, and that this friend does not send; or
//   - the group has changed a variable that the device neither holds nor gets, in a family of which it holds a range. That may
//     be a new key of the range, since the device has only a hash of the name. This includes an empty key of which the friend
//     has no copy; or
//   - the state no longer lists the group. A state lists its latest groups, with 256 other variables in all, and groups of the
//     same variables count once. The silos forget a group after 30 to 60 days, or beyond its author's quota.
//
// The friend's later changes of that variable wait too, and Status.Waits names it. Other variables, the device's own changes,
// and what silos and other friends send do not wait. The next contact with a silo ends the wait.
//
// An applied group does not say what its author had seen. An honest friend sends all shared variables at once. But a variable
// outside the group can lag behind it, if that variable is not shared, waits, or is left out.
//
// # When a friend's change is taken back
//
// A device gives a friend's change up if the silos deny it, if its certificate has ended, or if they have put it off for a
// minute. It does the same with the changes of friends that need that one, and after Release, StartOver or HandBack. Nothing is
// lost: the author still has the change.
//
// Your own changes always stay. One that removes or replaces what a friend has added waits until that addition is applied or
// given up. It cannot wait longer, or a friend could hold it back. And the silos remove nothing that they have not seen, or a
// friend could remove additions in advance.
//
// So if the author hands the addition in later, your device hands in the rest of your change when it hears of that. The rest
// removes exactly what your change has missed, and counts or sets nothing again. That also holds for a change that writes, such
// as Set of an MVRegister. Until the rest arrives, others see the addition, as they do before any removal that was made
// offline. Afterwards the variable is as if both had arrived in order.
//
//   - The device keeps such a change on its disk for about 400 days. Pending and Flush do not count it. The device keeps and
//     follows the variable for that, also after Unshare and Release.
//   - Rules judge the rest as a change of yours. In a Set it is a removal of the element, and in an RWSet an addition. If they
//     deny it, Refused has it.
//   - The late addition stays if your device gets no signed state in the 30 days after it, loses its database or its right to
//     read, or calls StartOver or HandBack before.
//
// # Copies without a signature
//
// Only a signed state says which changes of friends it contains. So a device shows those changes only over such a state, and
// each shows once.
//
// When its silo sends an unsigned copy, the device waits five seconds for the signature, or a minute if it shows changes of
// friends. It does not wait for a silo that serves no friends. Then it takes the copy, gives those changes up, and exchanges
// that variable with no friend until a signed state arrives.
//
// When another device of its principal sends one, the device waits five seconds. Then it ignores that variable and all groups
// from that peer, until a signed state has caught up. Status.Waits says so.
//
// # Costs and rare limits
//
// After a change of a shared variable, each device that is online makes a request, for which its silo reads the whole variable
// and asks the leader twice. The device stores the variable a second time, and passes it on whole. Towards its limit of 1 MiB,
// a variable counts about 40 bytes for each incarnation of a device that has changed it in the last 30 days.
//
// Two copies are not exchanged if more than 31 incarnations of silos have begun to lead between them. The device with the older
// copy must reach a silo. A range whose prefix has more than 128 bytes is exchanged only with friends who share the same range,
// or a wider one of up to 128 bytes.
package friends
