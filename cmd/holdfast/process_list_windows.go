package main

// hideArguments does nothing, because Windows shows a command line only to the same user
// and to administrators.
func hideArguments() {}
