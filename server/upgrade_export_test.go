package server

import (
	"bytes"
	"context"

	"github.com/connectraft/connect/internal/operate/admin"
)

// AsBinary returns options that make a server identify itself as another executable.
func AsBinary(id uint64) Options { return Options{binaryID: id} }

// CheckUpgrade runs this member's part of connect upgrade check.
func (s *Server) CheckUpgrade(ctx context.Context, next Service) (admin.UpgradeCheckResponse, error) {
	var types bytes.Buffer
	if err := next.printTypes(&types); err != nil {
		return admin.UpgradeCheckResponse{}, err
	}
	return s.checkUpgrade(ctx, types.Bytes())
}
