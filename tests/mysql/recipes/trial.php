<?php
// Runs the commands of test_page.py, a line each, with the manual's recipe.
require getcwd() . '/storybus.php';
require getcwd() . '/save-story.php';

$db = new PDO($argv[1], 'root');
while ($line = fgets(STDIN)) {
    [$verb, $story, $id, $third, $fourth] = array_pad(explode("\t", rtrim($line, "\n")), 5, '');
    $isDone = true;
    if ($verb === 'save') {
        transaction($db, function () use ($db, $id) {
            $db->exec('UPDATE versions SET number = number + 1');
            $version = $db->query('SELECT number FROM versions')->fetchColumn();
            save_story($db, json_decode(str_replace('VERSION', $version, $id), true));
            return true;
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
