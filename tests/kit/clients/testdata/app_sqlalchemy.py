import functools

from sqlalchemy import Column, Date, DateTime, Integer, Interval
from sqlalchemy.orm import Session, declarative_base

from application import PROCESS, run
from configuration import engine
from dbapi import handle_with

Base = declarative_base()


class Sample(Base):
    __tablename__ = "client_samples"
    id = Column(Integer, primary_key=True)
    process = Column(Integer)
    span = Column(Interval)
    day = Column(Date)
    moment = Column(DateTime(timezone=True))


class Write(Base):
    __tablename__ = "client_writes"
    id = Column(Integer, primary_key=True)
    process = Column(Integer)
    number = Column(Integer)


def copy_sample():
    with Session(engine) as session, session.begin():
        sample = session.get(Sample, 1)
        session.add(Sample(process=PROCESS, span=sample.span, day=sample.day, moment=sample.moment))


def write(number):
    with Session(engine) as session:
        session.add(Write(process=PROCESS, number=number))
        session.commit()


def write_in_transaction(number):
    with Session(engine) as session, session.begin():
        session.get(Sample, 1)
        session.add(Write(process=PROCESS, number=number))


run(copy_sample, write, write_in_transaction, functools.partial(handle_with, engine.raw_connection))
