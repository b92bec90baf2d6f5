-- Leave one account, without FILE, SUPER, RELOAD or GRANT OPTION. It may name any DEFINER, as dumps do, which gains
-- nothing because no privileged account remains. It is called root, because it becomes the default DEFINER.
DELETE FROM mysql.global_priv WHERE user <> 'root' OR host <> 'localhost';
FLUSH PRIVILEGES;
DROP USER root@localhost;
CREATE USER root@localhost;
GRANT ALL ON `%`.* TO root@localhost;
-- Only the most specific grant applies to a database.
GRANT SELECT ON mysql.* TO root@localhost;
GRANT SELECT ON sys.* TO root@localhost;
GRANT SET USER ON *.* TO root@localhost;
