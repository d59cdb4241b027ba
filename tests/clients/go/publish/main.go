package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"golang.org/x/oauth2/clientcredentials"
	"newsroom/storybus"
)

func main() {
	url := strings.TrimSuffix(os.Getenv("STORYBUS_URL"), "/")
	client := clientcredentials.Config{
		ClientID:     os.Getenv("STORYBUS_CLIENT_ID"),
		ClientSecret: os.Getenv("STORYBUS_CLIENT_SECRET"),
		TokenURL:     url + "/oauth/token",
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	ctx = context.WithValue(ctx, storybus.ContextOAuth2, client.TokenSource(ctx))
	config := storybus.NewConfiguration()
	config.Servers = storybus.ServerConfigurations{{URL: url}}
	bus := storybus.NewAPIClient(config)

	var message storybus.Envelope
	file, err := os.ReadFile("message.json")
	if err == nil {
		err = json.Unmarshal(file, &message)
	}
	if err != nil {
		log.Fatal(err)
	}
	published, _, err := bus.PublishAPI.MessagePublishByToken(ctx).Envelope(message).Execute()
	var answer *storybus.GenericOpenAPIError
	if errors.As(err, &answer) {
		if refused, ok := answer.Model().(storybus.Refused); ok {
			fmt.Println("refused", refused.Violations[0].Rule)
			return
		}
	}
	if err != nil {
		log.Fatal(err)
	}
	outcome := map[bool]string{true: "duplicate", false: "published"}[published.GetDuplicate()]
	fmt.Println(outcome, published.MessageId)
}
