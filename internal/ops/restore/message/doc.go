// Package message formats the times, sizes, warnings and errors that all kinds of restore show to the operator.
package message
