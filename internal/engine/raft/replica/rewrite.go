package replica

import "bytes"

// RewriteSystemCommands returns a copy of a packed entry, in which each system command is replaced by the result of rewrite.
func RewriteSystemCommands(data []byte, rewrite func(command []byte) []byte) ([]byte, error) {
	entry, err := Unpack(data)
	if err != nil {
		return nil, err
	}
	rewritten := bytes.Clone(data[:entryHeaderSize])
	for range entry.Commands {
		c, err := entry.Next()
		if err != nil {
			return nil, err
		}
		if c.System {
			c.Data = rewrite(c.Data)
		}
		rewritten = AppendCommand(rewritten, c)
	}
	return rewritten, nil
}
