//! Notices that PostgreSQL's row-level security may hide messages from this role.
//!
//! A hidden row causes no error: the outbox only looks empty. `row_security = off` would cause one, but
//! also for a role whose policy passes every row.

use super::conn::{Conn, Sql};

/// Finds the role if it may miss rows when it reads (`r`) or updates (`w`). It misses none if a
/// permissive policy is `true`, and so is every restrictive one.
const MAY_MISS_ROWS: &str = "
    WITH policies AS (
        SELECT CAST(polcmd AS TEXT) AS command, polpermissive AS is_permissive,
            pg_get_expr(polqual, polrelid) = 'true' AS passes_all
        FROM pg_policy
        WHERE polrelid = to_regclass('sender_log') AND EXISTS (
            SELECT 1 FROM unnest(polroles) AS member
            WHERE CASE member WHEN 0 THEN true ELSE pg_has_role(member, 'USAGE') END))
    SELECT quote_ident(current_user) FROM (VALUES ('r'), ('w')) AS needed (verb)
    WHERE row_security_active(to_regclass('sender_log')) AND (
        NOT EXISTS (SELECT 1 FROM policies WHERE command IN (verb, '*') AND is_permissive AND passes_all)
        OR EXISTS (SELECT 1 FROM policies WHERE command IN (verb, '*') AND NOT is_permissive AND NOT passes_all))";

pub(super) async fn warning(mut conn: Conn<'_>) -> Result<Option<String>, sqlx::Error> {
    let Some(row) = conn
        .row(&Sql::each("SELECT 1 WHERE false", MAY_MISS_ROWS), &[])
        .await?
    else {
        return Ok(None);
    };
    let role = row.text(0)?;
    Ok(Some(format!(
        "row-level security on sender_log may hide messages from the role {role}, which then neither sends nor \
         counts them: as the table's owner, run `CREATE POLICY {role} ON sender_log TO {role} USING (true)`, and \
         exempt the role from restrictive policies. Do the same for each other table of the outbox that has row-level security"
    )))
}
