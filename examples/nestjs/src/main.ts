// A NestJS service with a locked and fenced endpoint, and a scheduled job. See examples/README.md.
import { BadRequestException, Catch, Controller, Get, Header, HttpCode, Injectable, Logger, Module, Param, ParseIntPipe, Post } from "@nestjs/common";
import type { ArgumentsHost, ExceptionFilter, OnApplicationShutdown, OnModuleInit } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Cron, ScheduleModule } from "@nestjs/schedule";
import { TypeOrmModule } from "@nestjs/typeorm";
import type { Response } from "express";
import { Redis } from "ioredis";
import { Client, DeadlockError, fenceTable, LockHeldError, PawlError, prometheusObserver } from "pawlock";
import * as promClient from "prom-client";
import { Column, DataSource, Entity, PrimaryColumn, PrimaryGeneratedColumn } from "typeorm";

const REDIS_URL = process.env.REDIS_URL ?? "redis://localhost:6379";
// Keep the wait well below the callers' deadline, or an overloaded key serves few of them in time.
const WAIT_MS = Number(process.env.WAIT_SECONDS ?? 20) * 1000;
const TTL_MS = Number(process.env.TTL_SECONDS ?? 30) * 1000;
const REPORT_SECONDS = Number(process.env.REPORT_SECONDS ?? 10);
const REPORT_MAX_HOLD_MS = 60_000; // Otherwise one hung report would block all later ones.

@Entity()
class Counter {
  @PrimaryColumn("integer") id!: number;
  @Column("integer") value!: number;
}

@Entity()
class Report {
  @PrimaryGeneratedColumn() id!: number;
  @Column("integer") counters!: number;
}

@Controller()
class AppController {
  constructor(private readonly locks: Client, private readonly db: DataSource) {}

  @Post("counters/:id/increment")
  @HttpCode(200)
  increment(@Param("id", ParseIntPipe) id: number): Promise<{ value: number }> {
    if (id < 0 || id >= 2 ** 31) throw new BadRequestException("id must be from 0 to 2147483647");
    return this.locks.mutex(`counter/${id}`).transaction(this.db, "postgres", async (manager) => {
      const counter = await manager.findOneBy(Counter, { id });
      const value = (counter?.value ?? 0) + 1;
      await manager.upsert(Counter, { id, value }, ["id"]);
      return { value };
    });
  }

  @Get("metrics")
  @Header("Content-Type", promClient.register.contentType)
  metrics(): Promise<string> {
    return promClient.register.metrics();
  }
}

@Injectable()
class Reports {
  constructor(private readonly locks: Client, private readonly db: DataSource) {}

  // Every worker calls this. Each run names its tick, so one that starts late does not block the next.
  // With waitForCompletion, the shutdown waits for a report in progress.
  @Cron(`*/${REPORT_SECONDS} * * * * *`, { waitForCompletion: true })
  async write(): Promise<void> {
    const everyMs = REPORT_SECONDS * 1000;
    const due = new Date(Math.floor(Date.now() / everyMs) * everyMs); // @Cron does not pass the tick, so round the clock down.
    let started = false;
    await this.locks.once("report", everyMs, { due, maxHoldMs: REPORT_MAX_HOLD_MS }).run(async (lease) => {
      started = true;
      const counters = await this.db.manager.count(Counter);
      lease.check();
      await this.db.manager.insert(Report, { counters });
    }).catch((error: unknown) => {
      if (started || !(error instanceof LockHeldError)) throw error; // Otherwise another worker was first.
    });
  }
}

@Catch(PawlError)
class LockErrorFilter implements ExceptionFilter {
  catch(error: PawlError, host: ArgumentsHost): void {
    let status = error instanceof LockHeldError ? 409 : 503;
    if (error instanceof DeadlockError) status = 500; // a bug in this service, which no retry mends
    if (status !== 409) Logger.error(error.message);
    host.switchToHttp().getResponse<Response>().status(status).json({ error: error.name });
  }
}

// ioredis would ignore pawl's own parameters and schemes. Such a URL goes to pawl, and needs its binary.
const isStoreUrl = /^\w+[+-]|[?&](quarantine|prefix|retention|allow_eviction)=/.test(REDIS_URL);
const redis = isStoreUrl ? undefined : new Redis(REDIS_URL);
if (redis && !redis.options.password) redis.options.password = process.env.PAWL_PASSWORD;

function createClient(): Client {
  // maxHoldMs limits hung work, and PostgreSQL ends the transaction of a worker that is frozen for that long.
  const options = { waitMs: WAIT_MS, ttlMs: TTL_MS, maxHoldMs: TTL_MS, observer: prometheusObserver(promClient) };
  return redis ? new Client(redis, options) : new Client(REDIS_URL, options);
}

@Module({
  imports: [
    // READ COMMITTED suffices here, because one key covers all rows that a transaction reads and writes.
    TypeOrmModule.forRoot({ type: "postgres", url: process.env.DATABASE_URL, isolationLevel: "READ COMMITTED", entities: [Counter, Report] }),
    ScheduleModule.forRoot(),
  ],
  controllers: [AppController],
  providers: [Reports, { provide: Client, useFactory: createClient }],
})
class AppModule implements OnModuleInit, OnApplicationShutdown {
  constructor(private readonly locks: Client, private readonly db: DataSource) {}

  // Use migrations in a real service. The lock keeps workers from creating the tables concurrently.
  async onModuleInit(): Promise<void> {
    await this.locks.mutex("schema", { waitMs: 300_000, maxHoldMs: 300_000 }).run(async () => {
      await this.db.synchronize();
      await this.db.query(fenceTable("postgres"));
    });
  }

  // Requests in flight have finished by now. In onModuleDestroy, close would take their locks away.
  async onApplicationShutdown(): Promise<void> {
    await this.locks.close();
    redis?.disconnect();
  }
}

const app = await NestFactory.create(AppModule);
await app.useGlobalFilters(new LockErrorFilter()).enableShutdownHooks().listen(process.env.PORT ?? 3000, "127.0.0.1");
