// Writer appends one entry, and prints its position. The test builds it against a release.
//
// Usage: writer ADDRESS CA-FILE USER PASSWORD ACCOUNT ID
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

func main() {
	address, caFile, user, password := os.Args[1], os.Args[2], os.Args[3], os.Args[4]
	args := ledger.AppendArgs{Account: os.Args[5], ID: os.Args[6]}

	ca, err := os.ReadFile(caFile)
	check(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	c, err := client.Open(client.Options{
		Addresses: []string{address},
		TLS:       &tls.Config{RootCAs: roots},
		User:      user,
		Password:  password,
		Timeout:   time.Minute,
	})
	check(err)
	defer c.Close()

	position, err := ledger.Append.Call(context.Background(), c, args)
	check(err)
	count, err := ledger.Count.Call(context.Background(), c, args.Account)
	check(err)
	if count < position {
		log.Fatalf("the account has %d entries after the write of entry %d", count, position)
	}
	fmt.Println(position)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
