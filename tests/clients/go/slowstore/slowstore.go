// A proxy for the benchmarks that makes a store on loopback behave like a distant one. It delays each response and
// limits its rate. With -s3 it draws the delays from a model of Amazon S3, and prints the method of each request.
package main

import (
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"math/rand"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"sync"
	"time"
)

var (
	listen    = flag.String("listen", "", "host:port on which the proxy listens")
	store     = flag.String("store", "", "host:port of the store")
	delay     = flag.Duration("delay", 0, "the time before the first byte of a response")
	megabytes = flag.Float64("mb", 0, "megabytes per second of each response")
	s3Seed    = flag.Int64("s3", 0, "the seed of S3's delays; standard input must be a listening socket")
)

type pacedBody struct {
	io.ReadCloser
	due time.Time
}

func (body *pacedBody) Read(buffer []byte) (int, error) {
	count, err := body.ReadCloser.Read(buffer)
	body.due = body.due.Add(time.Duration(float64(count) / *megabytes * float64(time.Microsecond)))
	if wait := time.Until(body.due); wait > 5*time.Millisecond {
		time.Sleep(wait)
	}
	return count, err
}

// The delays are log-normal. They include the time that the store on loopback takes.
func withDelaysOfS3(proxy httputil.ReverseProxy) http.HandlerFunc {
	var mutex sync.Mutex
	random := rand.New(rand.NewSource(*s3Seed))
	return func(writer http.ResponseWriter, request *http.Request) {
		medianMs, sigma := 27.0, 0.62
		if request.Method == http.MethodPut {
			medianMs, sigma = 60+20*float64(request.ContentLength)/(1<<20), 0.29
		}
		mutex.Lock()
		due := time.Now().Add(time.Duration(medianMs * math.Exp(sigma*random.NormFloat64()) * 1e6))
		fmt.Println(request.Method)
		mutex.Unlock()
		delayed := proxy
		delayed.ModifyResponse = func(*http.Response) error {
			time.Sleep(time.Until(due))
			return nil
		}
		delayed.ServeHTTP(writer, request)
	}
}

func main() {
	flag.Parse()
	if *store == "" || *s3Seed == 0 && (*listen == "" || *megabytes <= 0) {
		log.Fatal("usage: slowstore -store HOST:PORT (-listen HOST:PORT -delay DURATION -mb N | -s3 SEED)")
	}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: *store})
	proxy.Transport = &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	if *s3Seed != 0 {
		listener, err := net.FileListener(os.Stdin)
		if err != nil {
			log.Fatal(err)
		}
		log.Fatal(http.Serve(listener, withDelaysOfS3(*proxy)))
	}
	proxy.ModifyResponse = func(response *http.Response) error {
		time.Sleep(*delay)
		response.Body = &pacedBody{response.Body, time.Now()}
		return nil
	}
	log.Fatal(http.ListenAndServe(*listen, proxy))
}
