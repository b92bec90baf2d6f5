-- Definitions and values that are easily changed on their way through information_schema and a client.
CREATE TABLE t (
  id INT AUTO_INCREMENT PRIMARY KEY, word VARCHAR(9) DEFAULT 'NULL' COMMENT 'it''s\n\\ é', nothing CHAR(1) DEFAULT '',
  emoji VARCHAR(9) NOT NULL DEFAULT '😀?', bytes VARBINARY(4) DEFAULT X'FF0027', escapes VARCHAR(9) DEFAULT '\\''\r\n\0',
  latin VARCHAR(9) CHARACTER SET latin1 DEFAULT 'é', wide VARCHAR(3) CHARACTER SET utf16, bits BIT(64) DEFAULT b'11',
  choice ENUM('2', '1', 'a''b', 'c\\d') DEFAULT '1', single FLOAT, exact DECIMAL(30, 10), place POINT, document JSON,
  zero DATETIME NOT NULL DEFAULT '0000-00-00', moment TIMESTAMP(3) NULL ON UPDATE CURRENT_TIMESTAMP(3), y YEAR,
  total INT DEFAULT (1 + 2), joined VARCHAR(20) AS (CONCAT(word, 'it''s')) STORED, hidden INT DEFAULT 4 INVISIBLE,
  KEY commented (word) COMMENT 'a', CONSTRAINT named CHECK (word <> 'a\\b')
) AUTO_INCREMENT=70 MAX_ROWS=1000 COMMENT 'a\tb' COLLATE utf8mb4_bin;
SET time_zone = '+03:00', sql_mode = 'NO_AUTO_VALUE_ON_ZERO';
INSERT t (id, wide, bits, single, exact, place, moment, y, hidden, document)
  VALUES (0, 'é', ~0, 1.2345678, 12345678901234567890.0123456789, POINT(1, 2), '2020-01-01 01:02:03.456', 0, 5, '["é"]');
INSERT t (id, word) VALUES (1, NULL), (2, '-');
