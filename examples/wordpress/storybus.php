<?php
/**
 * Plugin Name: storybus
 * Description: Sends each post as a story, through the table storybus_saves.
 * Requires PHP: 8.0
 */

declare(strict_types=1);

namespace Storybus;

use RuntimeException;
use WP_Post;

/** The post's meta value with its phase, and with the ids of its link and its telling while it is public. */
const META_KEY = '_storybus';
const REPEAT_HOOK = 'storybus_repeat';

add_action('wp_after_insert_post', function (int $id): void {
    save_post($id);
});

// The kill comes before the deletion, because no repetition finds a deleted post.
add_filter('pre_delete_post', function (mixed $result, WP_Post $post): mixed {
    return $result ?? (save_post($post->ID, is_deleted: true) ? null : false);
}, PHP_INT_MAX, 2);

add_action('init', function (): void {
    if (!wp_installing() && !wp_next_scheduled(REPEAT_HOOK)) {
        wp_schedule_event(time(), 'hourly', REPEAT_HOOK);
    }
});

add_action(REPEAT_HOOK, function (): void {
    global $wpdb;
    // A draft has no time in GMT, and a scheduled post goes public without a change.
    $recent = "SELECT ID FROM $wpdb->posts WHERE post_type = 'post' AND GREATEST(post_modified, post_date) > %s";
    foreach ($wpdb->get_col($wpdb->prepare($recent, wp_date('Y-m-d H:i:s', time() - 2 * DAY_IN_SECONDS))) as $id) {
        save_post((int) $id);
    }
});

/** Inserts the post's present state, and the events that lead to it. Returns false after a failure. */
function save_post(int $id, bool $is_deleted = false): bool {
    global $wpdb;
    if (get_post_type($id) !== 'post') {
        return true;
    }
    try {
        query('START TRANSACTION');
        // The lock puts two editors in order. The cache may be older than the lock.
        query($wpdb->prepare("SELECT ID FROM $wpdb->posts WHERE ID = %d FOR UPDATE", $id));
        clean_post_cache($id);
        $post = get_post($id);
        if ($post && $post->post_status !== 'auto-draft') {
            insert_rows($post, $is_deleted);
        }
        query('COMMIT');
        return true;
    } catch (RuntimeException $error) {
        $wpdb->query('ROLLBACK');
        error_log("storybus: cannot save post $id: {$error->getMessage()}");
        return false;
    }
}

function insert_rows(WP_Post $post, bool $is_deleted): void {
    $before = get_post_meta($post->ID, META_KEY, true) ?: [];
    $is_public = !$is_deleted && $post->post_status === 'publish' && $post->post_password === '';
    $now = gmdate('Y-m-d\TH:i:s\Z');
    $phase = $is_public ? 'PUBLISHED' : 'DEVELOPING';
    $new_ids = ['link_id' => wp_generate_uuid4(), 'telling_id' => wp_generate_uuid4()];
    $after = [
        'phase' => $phase,
        'phase_entered_at' => ($before['phase'] ?? '') === $phase ? $before['phase_entered_at'] : $now,
        'was_public' => $is_public || ($before['was_public'] ?? false),
        'ids' => $is_public ? ($before['ids'] ?? $new_ids) : null,
    ];
    $story_id = STORYBUS_SYSTEM_ID . "-$post->ID";
    $asset_id = "$story_id-article";
    $is_removed = $is_deleted || $post->post_status === 'trash';

    insert($story_id, 'story.context', [
        'story_id' => $story_id,
        'slug' => "POST-$post->ID",
        'headline' => $post->post_title === '' ? '(no title)' : html_entity_decode($post->post_title),
        'story_type' => $is_deleted ? ($after['was_public'] ? 'KILLED' : 'SPIKED') : 'ACTIVE',
        'lifecycle' => ['phase' => $phase, 'phase_entered_at' => $after['phase_entered_at']],
        'assets' => [[
            'asset_id' => $asset_id,
            'asset_type' => 'ARTICLE',
            'status' => $is_public ? 'READY' : ($is_removed ? 'INVALIDATED' : 'IN_PRODUCTION'),
        ]],
    ]);
    foreach (events($before['ids'] ?? null, $after['ids'], $asset_id, $now) as $type => $event) {
        insert($story_id, $type, ['message_type' => $type] + $event);
    }
    if ($after !== $before && !update_post_meta($post->ID, META_KEY, $after)) {
        throw new RuntimeException('its meta value was not written');
    }
}

/** The events by their types, for an article that goes public or stops being so. */
function events(?array $old_ids, ?array $new_ids, string $asset_id, string $now): array {
    if ($old_ids === $new_ids) {
        return [];
    }
    $editor = wp_get_current_user()->user_login ?: 'wordpress';
    $link = [
        'link_id' => ($new_ids ?? $old_ids)['link_id'],
        'asset_id' => $asset_id,
        'destination_id' => STORYBUS_SYSTEM_ID,
        'compliance_gate_status' => 'CLEARED',
    ];
    return $new_ids ? [
        'link.committed' => $link + ['committed_by' => $editor, 'committed_at' => $now],
        'telling.started' => $new_ids + ['exposure_start' => $now],
    ] : [
        'telling.ended' => $old_ids + ['exposure_end' => $now],
        'link.withdrawn' => $link + ['withdrawn' => ['withdrawn_by' => $editor, 'withdrawn_at' => $now]],
    ];
}

function insert(string $story_id, string $type, array $payload): void {
    global $wpdb;
    $system = wp_json_encode(['system_id' => STORYBUS_SYSTEM_ID, 'system_type' => 'custom']);
    $insert = 'INSERT INTO storybus_saves (story_id, originating_system, message_type, payload) VALUES (%s, %s, %s, %s)';
    query($wpdb->prepare($insert, $story_id, $system, $type, wp_json_encode($payload)));
}

function query(string $sql): void {
    global $wpdb;
    if ($wpdb->query($sql) === false) {
        throw new RuntimeException($wpdb->last_error);
    }
}
