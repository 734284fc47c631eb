// Package board is a task board for teams.
//
// What people edit is in variables, so it works offline and merges. What must hold for certain is in grains: a board has an
// owner, it has no more members than its plan allows, and it is paid for once.
//
// cards.go declares the variables that people edit, and rules.go says who may. team.go and offers.go manage members in
// atomic blocks. plan.go and account.go have sagas, mine.go a view, reminders.go triggers and a reminder, attachments.go
// files, and migration.go the upgrade from the first version. The page is in the folder web.
package board
