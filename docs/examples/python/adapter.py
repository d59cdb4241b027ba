from typing import Any
from storybus_client import DatabaseAdapter

class Peewee(DatabaseAdapter):
    dialect = "postgresql"
    def __init__(self, db: Any) -> None: self.db = db
    def in_transaction(self) -> Any: return self.db.in_transaction()
    def transaction(self) -> Any: return self.db.atomic()
    def query(self, sql: str, values: Any) -> Any:       # returns the rows; the placeholder is ?
        cursor = self.db.execute_sql(sql.replace("?", "%s"), values)
        return cursor.fetchall() if cursor.description else []
