-- The same account as in mariadb.sql. It cannot name MySQL's reserved accounts as DEFINER, as it lacks SYSTEM_USER.
DROP USER root@localhost;
CREATE USER root@localhost;
GRANT ALL ON `%`.* TO root@localhost;
GRANT SELECT ON mysql.* TO root@localhost;
GRANT SELECT ON sys.* TO root@localhost;
GRANT SHOW_ROUTINE /*!80200 , SET_ANY_DEFINER, ALLOW_NONEXISTENT_DEFINER */ ON *.* TO root@localhost;
