package backup

import (
	"bufio"
	"io"

	"github.com/klauspost/compress/zstd"
)

const (
	// compressedSince is the first format level whose backups are compressed. While a cluster is below
	// it, release 0.14 may have to read them.
	compressedSince = 15

	zstdMagic = "\x28\xb5\x2f\xfd"
	// windowBytesMax bounds the memory of a reader. It is the default limit of zstd -d. The files of this
	// package need only one frame, but users compress backups too.
	windowBytesMax = 128 << 20
)

// fileWriter converts a backup to its stored form. It compresses each write into a Zstandard frame of
// its own, so it holds no data back, and corruption of the data leaves the header readable.
type fileWriter struct {
	w       io.Writer
	encoder *zstd.Encoder // nil if the backup is stored uncompressed
	buffer  []byte
	bytes   int64 // written to w
}

// newFileWriter returns the writer for a backup with the header h.
func newFileWriter(w io.Writer, h *Header) (f *fileWriter, err error) {
	f = &fileWriter{w: w}
	if h.Format >= compressedSince {
		f.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest),
			zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(2*dataBytes), zstd.WithLowerEncoderMem(true))
	}
	return f, err
}

func (f *fileWriter) Write(p []byte) (int, error) {
	stored := p
	if f.encoder != nil {
		f.buffer = f.encoder.EncodeAll(p, f.buffer[:0])
		stored = f.buffer
	}

	if _, err := f.w.Write(stored); err != nil {
		return 0, err
	}
	f.bytes += int64(len(stored))
	return len(p), nil
}

// fileReader counts the stored bytes of a backup, and records a failure to read them.
type fileReader struct {
	r     io.Reader
	bytes int64
	err   error // the last error other than io.EOF
}

func (f *fileReader) Read(p []byte) (int, error) {
	n, err := f.r.Read(p)
	f.bytes += int64(n)
	if err != nil && err != io.EOF {
		f.err = err
	}
	return n, err
}

// decompress returns the content of a file in either form.
func (f *fileReader) decompress() (io.Reader, error) {
	in := bufio.NewReader(f)
	if start, _ := in.Peek(len(zstdMagic)); string(start) != zstdMagic {
		return in, f.err
	}

	// Without concurrency, the decoder starts no goroutine, and need not be closed.
	return zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(windowBytesMax))
}
