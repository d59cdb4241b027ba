-- Roles that may use sender_log get the matching rights on the tables next to it.
DO $$
DECLARE
    granted record;
BEGIN
    FOR granted IN
        SELECT CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role_name,
            CASE privilege_type WHEN 'SELECT' THEN 'SELECT' ELSE 'INSERT, UPDATE, DELETE' END AS rights
        FROM pg_class, aclexplode(COALESCE(relacl, acldefault('r', relowner)))
        WHERE oid = 'sender_log'::regclass AND privilege_type IN ('SELECT', 'UPDATE')
    LOOP
        EXECUTE format('GRANT %s ON sender_evidence, sender_database, sender_buses, sender_story_epochs TO %s',
            granted.rights, granted.role_name);
    END LOOP;
END
$$;
