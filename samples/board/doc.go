// Package board is a task board for teams.
//
// The data that people edit is in variables, so editing works offline and concurrent changes merge. Strict invariants are
// enforced by grains: a board has an owner, it has no more members than its plan allows, and it is paid for once.
//
// cards.go declares the variables that people edit, and rules.go defines who may edit them. team.go and offers.go manage members
// in transactions. plan.go and account.go contain sagas, opencards.go a view, reminders.go triggers and a reminder, attachments.go
// file uploads, and migration.go the upgrade from the first version. The web page is in the folder web.
package board
