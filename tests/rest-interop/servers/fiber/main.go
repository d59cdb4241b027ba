// Fiber's idempotency middleware with its defaults.
package main

import (
	"bytes"
	"log"
	"net/http"
	"os"

	"github.com/gofiber/fiber/v3"
	"github.com/gofiber/fiber/v3/middleware/idempotency"
)

func pay(c fiber.Ctx) error {
	answer, err := http.Post(os.Getenv("LEDGER"), "application/json", bytes.NewReader(c.Body()))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return fiber.ErrInternalServerError
	}
	return c.Status(fiber.StatusCreated).JSON(fiber.Map{"paid": true})
}

func main() {
	app := fiber.New()
	app.Post("/payments", idempotency.New(), pay)
	log.Fatal(app.Listen("127.0.0.1:" + os.Getenv("PORT")))
}
