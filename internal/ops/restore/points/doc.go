// Package points creates named restore points, and records their times and WAL positions in etcd.
//
// A name is recorded before PostgreSQL creates the point, and only once, because a recovery stops at the first point of a name.
package points
