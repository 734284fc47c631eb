// Package friends lets an edge node exchange variables with the devices of other principals, while no silo is reachable:
//
//	n, err := edge.Open(ctx, edge.Config{Grains: Shared(), Dir: "alice", Sync: url, Friends: friends.Enable(friends.Config{})})
//	...
//	err = n.Share(ctx, Lists.At(n, "picnic"))
//
// The silos need silo.Config.Friends. This is a separate package so that pages which do not use it do not link the code
// for signatures. See docs/friends.md.
//
// # Grants
//
// A friend is a device of another principal. A grant is a silo's signed permission for a principal to exchange a variable, or a
// range of keys (edge.Range), with friends. A signed state is a state of a variable that a silo has signed. The author of a
// change is the principal whose device made it.
//
// A device forwards what it has received from others, including to the other devices of its own principal. Views and processes on
// the device follow the changes of friends. When a friend pushes a change, rules and hooks see the author as the principal, and
// the author's quotas apply.
//
// A revoked principal loses its grants through a revocation list that the silos sign. A login that is refused during
// its session counts as a revocation. Without Revoke or Recheck, no device learns that a permission has been removed,
// and the grant lasts until it expires. A device whose clock is set back accepts a grant for longer. The list holds the
// last 2,048 revocations. When one drops out of the list, all older grants of all principals become invalid. Between
// two fetches of the list, a device waits a quarter of a second per entry.
//
// A restored cluster signs with a different key, so its devices cannot be friends with those of the old cluster. After silos
// start from old copies of their directories, devices and silos ignore anything that depends on what happened after those copies
// were taken. Each device resubmits its own changes, including those that a friend had pushed. It keeps what it shares, and gets
// new grants.
//
// # What a dishonest friend can do
//
// Besides what docs/friends.md lists, these attempts fail:
//
//   - Learning the names of what you share. It can read a name only if its own grants overlap with it.
//   - Removing in advance what anybody adds later. A change states what its author had seen, and your device checks that. If the
//     change would remove more, devices discard it, and silos do not accept it from any friend.
//   - Making a counter overflow. Your device checks each amount as a replica does. One principal's amounts above 2²⁴ are delayed
//     once they add up to 2⁵⁹. A counter inside an ORMap wraps around beyond 64 bits, as it does on silos.
//   - Flooding a device. After a burst, the device reads up to 10,000 messages or 10 MB per second from one principal, and fewer
//     if they are expensive to process.
//   - Giving a write a future timestamp. A device accepts it only when that time has been reached, so that a write which replaces
//     it wins. So if a friend's clock is more than a second ahead, its writes of registers and maps show late, by up to twice
//     that lead. Its later changes of the same variable wait behind them.
//   - Getting another user's change refused. Silos record a denial only when the author's own device pushes the change.
//   - Sending a change that never takes effect. The device discards it after a minute online.
//
// If a friend signs two versions of a change, your removal of one version can remove the other, but never anybody
// else's data. A friend who has the other version may get your removal, and your later changes of that variable, only
// through the silos.
//
// A friend can disclose to others whatever it is allowed to read. Any user of the cluster who connects to a device
// learns its principal, how many things it shares, and whether two devices share the same. A group carries hashes of
// the names of its author's other variables with pending changes, and the lengths of those names if the variables are
// shared. A signed state has hashes of the names and families of the variables that groups have changed with it. The
// list of revocations has hashes too. Somebody who guesses a name can confirm it with these hashes. The device's key is
// in its database, which is not encrypted.
//
// # Order
//
// A change becomes visible only after the changes that it depends on.
//
//   - A single change does not wait for its author's earlier changes of other variables. If a rule requires those, only the
//     author can push it.
//   - A pending group has one signature, and is valid only as a whole. It goes only to a friend who shares all its variables, and
//     later changes of these variables wait behind it. The silos apply it after all changes that its author's device had shown,
//     including changes that are not shared. Until the author has pushed those, friends show the group, but cannot push it.
//   - A device shows a group only after the changes that were pending before it, in all variables that it and the author share.
//     That includes new keys of a range. If the author shares a wider range, a change anywhere in that range keeps the group from
//     becoming visible.
//   - Other devices of your own principal get a change that depends on a friend's change only if they share its variable, or
//     through the silos. If it is a group, that holds for all your changes until the friend's change is applied.
//
// # Applied groups
//
// Once the silos have applied a group, it travels in the signed states of its variables. Each state lists which other variables
// its groups have changed, and a device accepts a state only together with the states of those variables that it holds. So
// neither a dishonest friend nor one who shares less can make the device show only part of a group. A friend's state is deferred
// if it contains a group that the device lacks, and:
//
//   - the group has changed a variable that the device holds, and that this friend does not send; or
//   - the group has changed a variable that the device neither holds nor receives, in a family of which it holds a range. That
//     may be a new key of the range, since the device has only a hash of the name. This includes an empty key of which the friend
//     has no copy; or
//   - the state no longer lists the group. A state lists its latest groups, up to a total of 256 other variables. Groups of the
//     same variables count once. The silos forget a group after 30 to 60 days, or beyond its author's quota.
//
// The friend's later changes of that variable wait too, and Status.Waits names it. Other variables, the device's own changes,
// and what silos and other friends send do not wait. The next contact with a silo ends the wait.
//
// An applied group does not record what its author had seen. An honest friend sends all shared variables at once. But a variable
// outside the group can lag behind it, if that variable is not shared, is deferred, or is omitted.
//
// # When a friend's change is rolled back
//
// A device discards a friend's change if the silos deny it, if its certificate has expired, or if the silos have
// deferred it for a minute. It also discards friends' changes that depend on that one, and discards friends' changes
// after Release, StartOver or HandBack. Nothing is lost, because the author still has the change.
//
// Your own changes always stay. A change of yours that removes or replaces what a friend has added waits until that addition is
// applied or discarded. It cannot wait longer, or a friend could hold it back. And the silos remove nothing that they have not
// seen, or a friend could remove additions in advance.
//
// So if the author pushes the addition later, your device pushes the remainder of your change when it learns of that.
// The remainder removes exactly what your change missed, and does not repeat any increment or assignment. This also
// applies to a change that writes, such as Set of an MVRegister. Until the remainder arrives, others see the addition,
// as they do before any removal that was made offline. Afterwards the variable is the same as if both changes had
// arrived in order.
//
//   - The device keeps such a change on its disk for about 400 days. Pending and Flush do not count it. The device keeps and
//     follows the variable for that, also after Unshare and Release.
//   - Rules check the remainder as your own change. In a Set it is a removal of the element, and in an RWSet an
//     addition. If they deny it, Refused lists it.
//   - The late addition stays if your device gets no signed state in the 30 days after it, loses its database or its right to
//     read, or calls StartOver or HandBack before.
//
// # Copies without a signature
//
// Only a signed state records which changes of friends it contains. So a device shows those changes only on top of such a state,
// and each change is counted once.
//
// When its silo sends an unsigned copy, the device waits five seconds for the signature, or a minute if it shows
// changes of friends. It does not wait for a silo that serves no friends. Then it accepts the copy, discards those
// changes, and stops exchanging that variable with friends until a signed state arrives.
//
// When another device of its principal sends an unsigned copy, the device waits five seconds. Then it ignores that variable and
// all groups from that peer, until a signed state has caught up. Status.Waits reports this. A peer that calls only Hold for the
// variable has an unsigned copy. So call Share on all of a principal's devices that hold the variable.
//
// # Costs and rare limits
//
// After a change of a shared variable, each device that is online makes a request, for which its silo reads the whole variable
// and asks the ledger's leader twice. The device stores the variable a second time, and forwards it in full. Towards its limit of
// 1 MiB, a variable counts about 40 bytes for each incarnation of a device that has changed it in the last 30 days.
//
// Two copies are not exchanged if more than 31 incarnations of silos have become leader in the time between them. The device with
// the older copy must reach a silo. A range whose prefix has more than 128 bytes is exchanged only with friends who share the
// same range, or a wider one of up to 128 bytes.
package friends
