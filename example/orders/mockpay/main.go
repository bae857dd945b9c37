// Mockpay is a payment provider for trying example/orders. It declines charges above 10,000 cents.
package main

import (
	"flag"
	"fmt"
	"log"
	"net/http"
	"strconv"
	"sync"
)

func main() {
	address := flag.String("listen", "127.0.0.1:7400", "`address` to listen on")
	flag.Parse()
	var keys sync.Map
	log.Fatal(http.ListenAndServe(*address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		cents, err := strconv.Atoi(r.FormValue("cents"))
		if err != nil || cents > 10_000 {
			w.WriteHeader(http.StatusPaymentRequired)
			return
		}
		key := r.Header.Get("Idempotency-Key")
		if _, isRepeat := keys.LoadOrStore(key, true); !isRepeat {
			log.Printf("order %q: %d cents", r.FormValue("order"), cents)
		}
		fmt.Fprint(w, "receipt ", key)
	})))
}
