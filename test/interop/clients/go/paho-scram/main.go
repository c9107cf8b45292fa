// Logs in with paho.golang by SCRAM and re-authenticates; see mqtt-security.ts. Prints the CONNACK reason code.
// Usage: paho-scram PORT METHOD PASSWORD
package main

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"hash"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/eclipse/paho.golang/paho"
	"polylog.invalid/interop/report"
)

// scram is the client side of RFC 5802.
type scram struct {
	method, password, firstBare, serverFinal string
}

func (s *scram) newHash() hash.Hash {
	if s.method == "SCRAM-SHA-512" {
		return sha512.New()
	}
	return sha256.New()
}

func (s *scram) mac(key []byte, text string) []byte {
	mac := hmac.New(s.newHash, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

func (s *scram) first() []byte {
	s.firstBare = "n=pump7,r=" + rand.Text()
	return []byte("n,," + s.firstBare)
}

func (s *scram) packet(reasonCode byte, data []byte) *paho.Auth {
	return &paho.Auth{ReasonCode: reasonCode, Properties: &paho.AuthProperties{AuthMethod: s.method, AuthData: data}}
}

func (s *scram) Authenticate(auth *paho.Auth) *paho.Auth {
	challenge := string(auth.Properties.AuthData)
	fields := strings.Split(challenge, ",")
	salt, err := base64.StdEncoding.DecodeString(fields[1][2:])
	report.Check(err, "salt")
	iterations, err := strconv.Atoi(fields[2][2:])
	report.Check(err, "iterations")
	storedKey := s.newHash()
	salted, err := pbkdf2.Key(s.newHash, s.password, salt, iterations, storedKey.Size())
	report.Check(err, "PBKDF2")
	final := "c=biws," + fields[0]
	transcript := s.firstBare + "," + challenge + "," + final
	clientKey := s.mac(salted, "Client Key")
	storedKey.Write(clientKey)
	proof := s.mac(storedKey.Sum(nil), transcript)
	subtle.XORBytes(proof, proof, clientKey)
	s.serverFinal = "v=" + base64.StdEncoding.EncodeToString(s.mac(s.mac(salted, "Server Key"), transcript))
	return s.packet(0x18, []byte(final+",p="+base64.StdEncoding.EncodeToString(proof)))
}

func (s *scram) Authenticated() {}

func main() {
	ctx, stop := context.WithTimeout(context.Background(), 10*time.Second)
	defer stop()
	login := &scram{method: os.Args[2], password: os.Args[3]}
	conn, err := net.Dial("tcp", "127.0.0.1:"+os.Args[1])
	report.Check(err, "dial")
	client := paho.NewClient(paho.ClientConfig{Conn: conn, AuthHandler: login})
	connack, err := client.Connect(ctx, &paho.Connect{
		CleanStart: true, Properties: &paho.ConnectProperties{AuthMethod: login.method, AuthData: login.first()},
	})
	report.Expect(connack != nil, "CONNACK, but %v", err)
	if connack.ReasonCode == 0 {
		report.Expect(string(connack.Properties.AuthData) == login.serverFinal, "the server's signature")
		response, err := client.Authenticate(ctx, login.packet(0x19, login.first()))
		report.Check(err, "re-authentication")
		report.Expect(response.Success, "re-authentication, but %v", response)
		_, err = client.Publish(ctx, &paho.Publish{Topic: "plant/pump7/temp", QoS: 1})
		report.Check(err, "PUBLISH")
	}
	fmt.Println(connack.ReasonCode)
}
