package servicedb

// MoveWith is Move with other migrations.
var MoveWith = move
