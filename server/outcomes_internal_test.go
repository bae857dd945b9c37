package server

// AsBinary returns options that make a server identify itself as another executable.
func AsBinary(id uint64) Options { return Options{binaryID: id} }
