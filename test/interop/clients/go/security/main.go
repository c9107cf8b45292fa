// Logs in with franz-go. See kafka-security.ts for the arguments and the output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const user = "alice"

func main() {
	ca, err := os.ReadFile(os.Args[1])
	if err != nil {
		panic(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	for _, argument := range os.Args[2:] {
		fields := strings.Split(argument, "\t")
		value, err := attempt(roots, fields[0], fields[1], fields[2], fields[3])
		if err != nil {
			value = err.Error()
		}
		fmt.Println(value)
	}
}

func attempt(roots *x509.CertPool, broker, mechanism, secret, topic string) (string, error) {
	config := &tls.Config{RootCAs: roots}
	options := []kgo.Opt{kgo.SeedBrokers(broker), kgo.DialTLSConfig(config)}
	switch mechanism {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: user, Pass: secret}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: secret}.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(scram.Auth{User: user, Pass: secret}.AsSha512Mechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Oauth(func(context.Context) (oauth.Auth, error) { return token(secret) })))
	case "mTLS":
		pair, err := tls.LoadX509KeyPair(secret, secret)
		if err != nil {
			return "", err
		}
		config.Certificates = []tls.Certificate{pair}
	}
	client, err := kgo.NewClient(append(options, kgo.ConsumeTopics(topic))...)
	if err != nil {
		return "", err
	}
	defer client.Close()
	ctx := context.Background()
	if err := client.Ping(ctx); err != nil {
		return "", err
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte("ok")}).FirstErr(); err != nil {
		return "", err
	}
	fetches := client.PollRecords(ctx, 1)
	if err := fetches.Err(); err != nil {
		return "", err
	}
	return string(fetches.Records()[0].Value), nil
}

func token(url string) (oauth.Auth, error) {
	response, err := http.Get(url)
	if err != nil {
		return oauth.Auth{}, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return oauth.Auth{Token: string(body)}, err
}
