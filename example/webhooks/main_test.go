package main

import "testing"

// The test calls only the check, and opens no connection.
func TestCheckAddress(t *testing.T) {
	public := []string{"192.0.2.1", "[::ffff:192.0.2.1]", "[2001:db8::1]"}
	refused := []string{
		"127.0.0.1", "127.9.9.9", "[::1]", "[::ffff:127.0.0.1]", // loopback
		"10.0.0.1", "172.16.0.1", "192.168.0.1", "[fd00::1]", "[::ffff:10.0.0.1]", // private
		"169.254.0.1", "[fe80::1]", "[fe80::1%eth0]", "[::ffff:169.254.0.1]", // link-local
		"0.0.0.0", "[::]", "[::%lo]", "[::ffff:0.0.0.0]", "", // unspecified
		"224.0.0.1", "[ff02::1]", "255.255.255.255", // multicast and broadcast
	}
	expect := func(hosts []string, isAllowed bool) {
		t.Helper()
		for _, host := range hosts {
			if err := checkAddress("tcp", host+":80", nil); (err == nil) != isAllowed {
				t.Errorf("%q: got %v, want allowed = %t", host, err, isAllowed)
			}
		}
	}
	expect(public, true)
	expect(refused, false)

	*allowPrivate = true
	defer func() { *allowPrivate = false }()
	expect(refused, true)
}

func TestNoProxy(t *testing.T) {
	if transport.Proxy != nil {
		t.Error("with a proxy, checkAddress would not see the address of the endpoint")
	}
}
