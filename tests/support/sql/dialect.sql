--A hand-written schema with unusual but valid syntax. MariaDB accepts it, and NDB accepts its conversion.
# CREATE TABLE commented (id INT);
SET sql_mode = 'STRICT_TRANS_TABLES,NO_AUTO_CREATE_USER';
create table if not exists user (
  id SERIAL, role national varchar(20) not null default _utf8'it''s; \'', event int8 unsigned zerofill,
  procedures double precision default -1.5e-3, view dec(8,2) default .5, 2fa bool default true, größe middleint,
  a$b character varying(9) binary, comment long varchar, engine char(2) ascii, charset bit(3) default b'101',
  timestamp timestamp(3) null default current_timestamp(3) on update current_timestamp(3), date date default curdate(),
  text text(70000), period float(30), `vector` set('a','b)c') charset latin1, first point, `odd``name; --` blob(10),
  end int, constraint primary key using btree (id), unique user (role),
  index date (date asc, timestamp desc) comment 'x', constraint begin check (view > 0)
) engine InnoDB, default character set = utf8mb4, comment 'ENGINE=MyISAM';
CREATE TABLE IF NOT EXISTS user (ignored INT);
CREATE TABLE log (id INT KEY, line VARCHAR(900), old TEXT, twice INT AS (id * 2) PERSISTENT)
  ENGINE=Aria PAGE_CHECKSUM=1 TRANSACTIONAL=1 ROW_FORMAT=PAGE;
CREATE INDEX long_line ON log (id, line(10));
CREATE INDEX only_text USING BTREE ON log (old(10));
CREATE TABLE copy LIKE log;
CREATE TABLE session (id INT NOT NULL, owner BIGINT UNSIGNED, data TEXT, gone INT, was CHAR(3), KEY was (was, gone))
  /*!40101 ENGINE=MyISAM */ /*!99999 NONSENSE */ CHARSET latin1;
ALTER TABLE session ENGINE=InnoDB, ADD PRIMARY KEY (id), ADD (x INT, y INT), ADD after INT FIRST, DROP gone,
  CHANGE was now2 CHAR(4) NOT NULL AFTER id;
ALTER TABLE session RENAME COLUMN x TO z, ALTER y SET DEFAULT 3, ALGORITHM=COPY;
ALTER TABLE session RENAME INDEX was TO renamed;
ALTER TABLE session ADD CONSTRAINT owner FOREIGN KEY (owner) REFERENCES user (id) ON DELETE CASCADE;
CREATE TABLE recoded (id INT PRIMARY KEY, a TEXT, b VARCHAR(5), c TINYTEXT) CHARSET latin1;
ALTER TABLE recoded CONVERT TO CHARACTER SET utf8mb4;
RENAME TABLE recoded TO swap, swap TO role;
CREATE TABLE dropped (id INT);
DELIMITER $$
CREATE DEFINER=CURRENT_USER() TRIGGER user_new BEFORE INSERT ON user FOR EACH ROW BEGIN
  SET NEW.a$b = '$$'; -- $$
END$$
DROP TABLE dropped; CREATE TABLE event (id INT PRIMARY KEY)$$
delimiter ;
CREATE OR REPLACE ALGORITHM=MERGE SQL SECURITY INVOKER VIEW names AS SELECT role FROM user;
INSERT INTO user (id, role) VALUES (1, 'CREATE TABLE quoted (id INT)' > '');
INSERT session (id, owner, data, now2) VALUES (1, 1, 'kept', '')
