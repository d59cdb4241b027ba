package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"golang.org/x/oauth2/clientcredentials"
	"newsroom/storybus"
)

func main() {
	url, workspace := strings.TrimSuffix(os.Getenv("STORYBUS_URL"), "/"), os.Getenv("STORYBUS_WORKSPACE")
	consumer := os.Getenv("STORYBUS_CLIENT_ID")
	client := clientcredentials.Config{
		ClientID:     consumer,
		ClientSecret: os.Getenv("STORYBUS_CLIENT_SECRET"),
		TokenURL:     url + "/oauth/token",
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	ctx = context.WithValue(ctx, storybus.ContextOAuth2, client.TokenSource(ctx))
	config := storybus.NewConfiguration()
	config.Servers = storybus.ServerConfigurations{{URL: url}}
	bus := storybus.NewAPIClient(config)

	received, _, err := bus.PullAPI.MessageReceive(ctx, workspace, consumer).Execute()
	if err != nil {
		log.Fatal(err)
	}
	for _, delivery := range received.Messages {
		fmt.Println("received", delivery.Envelope["message_id"])
		handles := storybus.NewAck([]string{delivery.ReceiptHandle})
		settled, _, err := bus.PullAPI.MessageAck(ctx, workspace, consumer).Ack(*handles).Execute()
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("acknowledged", len(settled.Ok))
	}
}
