<?php
// Runs the commands of test_page.py, a line each, with the manual's recipe.
require getcwd() . '/storybus.php';

$db = new PDO($argv[1], 'root');
while ($line = fgets(STDIN)) {
    [$verb, $story, $id, $third, $fourth] = explode("\t", rtrim($line, "\n"));
    $isDone = true;
    if ($verb === 'save') {
        save($db, $story, function ($last) use ($fourth) {
            $envelope = json_decode($fourth, true);
            $envelope['payload']['sequence_number'] = ($last['payload']['sequence_number'] ?? 0) + 1;
            return $envelope;
        });
    } else {
        $payload = ['story_id' => $story, 'sequence_number' => (int) $fourth];
        $envelope = ['message_id' => $id, 'message_type' => 'story.context', 'payload' => $payload];
        try {
            $isDone = handle($db, 'desk', $envelope, (int) $third, function ($tx) use ($verb) {
                $tx->exec('INSERT INTO effects VALUES (1)');
                if ($verb === 'fail') throw new DomainException();
            });
        } catch (DomainException) {
            $isDone = false;
        }
    }
    echo json_encode($isDone), "\n";
}
