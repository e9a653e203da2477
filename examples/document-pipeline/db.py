"""The documents and the outbox. Run this file to create their tables."""

import os
from dataclasses import dataclass
from uuid import UUID, uuid4

import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column, sessionmaker

from bessemer.sqlalchemy import Outbox, outbox_table


class Base(DeclarativeBase):
    pass


class Document(Base):
    __tablename__ = "documents"
    __table_args__ = (sa.UniqueConstraint("customer", "name"),)

    id: Mapped[UUID] = mapped_column(primary_key=True, default=uuid4)
    customer: Mapped[str]
    name: Mapped[str]
    version: Mapped[int] = mapped_column(default=1)
    text: Mapped[str]
    state: Mapped[str]
    summary: Mapped[str | None]
    error: Mapped[str | None]
    vectors: Mapped[list[list[float]] | None] = mapped_column(sa.JSON)


@dataclass
class Upload:
    """One version of a document."""

    document: UUID
    version: int

    def is_current(self) -> sa.ColumnElement[bool]:
        """Matches the document's row until it is uploaded again or erased."""
        return (Document.id == self.document) & (Document.version == self.version)


engine = sa.create_engine(os.environ["DATABASE_URL"])
Session = sessionmaker(engine)
outbox_table(Base.metadata)
outbox = Outbox(engine)

if __name__ == "__main__":
    Base.metadata.create_all(engine)
