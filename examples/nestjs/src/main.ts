// A NestJS service with a locked and fenced endpoint, and a scheduled job. See docs/guides/frameworks.md.
import { BadRequestException, Catch, Controller, Get, Header, HttpCode, Injectable, Logger, Module, Param, ParseIntPipe, Post } from "@nestjs/common";
import type { ArgumentsHost, ExceptionFilter, OnApplicationShutdown, OnModuleInit } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Cron, ScheduleModule } from "@nestjs/schedule";
import { TypeOrmModule } from "@nestjs/typeorm";
import type { Response } from "express";
import { Redis } from "ioredis";
import { Client, fenceTable, LockHeldError, PawlError, prometheusObserver } from "pawlock";
import * as promClient from "prom-client";
import { Column, DataSource, Entity, PrimaryColumn, PrimaryGeneratedColumn } from "typeorm";
import type { EntityManager } from "typeorm";

const REDIS_URL = process.env.REDIS_URL ?? "redis://localhost:6379";
// Keep the wait well below the callers' deadline, or an overloaded key serves few of them in time.
const WAIT_MS = Number(process.env.WAIT_SECONDS ?? 20) * 1000;
const TTL_MS = Number(process.env.TTL_SECONDS ?? 30) * 1000;
const REPORT_SECONDS = Number(process.env.REPORT_SECONDS ?? 10);
const REPORT_MAX_HOLD_MS = 60_000; // Otherwise one hung report would block all later ones.

// Without these timeouts, a worker that freezes in its transaction blocks the next holder's fence.
// Each is set to 0 first, because PostgreSQL does not shorten a transaction timer that is already running.
const SET_TIMEOUTS = `SELECT set_config(name, '0', true) AS cleared, set_config(name, '${Math.round(TTL_MS / 2)}ms', true)
  FROM unnest(ARRAY['idle_in_transaction_session_timeout', 'transaction_timeout', 'tcp_user_timeout', 'lock_timeout']) name,
    current_setting(name, true) setting
  WHERE (CASE WHEN setting ~ '[a-z]' THEN setting ELSE setting || 'ms' END)::interval NOT BETWEEN '1ms' AND '${Math.round(TTL_MS / 2)}ms'`;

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
    return this.fenced(`counter/${id}`, async (manager) => {
      const counter = await manager.findOneBy(Counter, { id });
      const value = (counter?.value ?? 0) + 1;
      await manager.upsert(Counter, { id, value }, ["id"]);
      return { value };
    });
  }

  // Lock, begin, fence, read, write, commit, release. work must use only the transaction's manager.
  // Success means committed, and a PawlError means not committed.
  private fenced<T>(key: string, work: (manager: EntityManager) => Promise<T>): Promise<T> {
    let outcome: Promise<T>;
    let committing = false;
    return this.locks.mutex(key, { waitMs: WAIT_MS, ttlMs: TTL_MS, maxHoldMs: 2 * TTL_MS }).run((lease) => {
      // READ COMMITTED suffices here, because one key covers all rows that a transaction reads and writes.
      outcome = this.db.transaction("READ COMMITTED", async (manager) => {
        await manager.query(SET_TIMEOUTS);
        await lease.fence(manager, "postgres");
        const value = await work(manager);
        await manager.query("SELECT 1"); // fails after a caught SQL error, whereas COMMIT would silently roll back
        lease.check();
        committing = true;
        return value;
      });
      return outcome;
    }).catch((error: unknown) => {
      if (committing) return outcome; // a fenced commit is valid even if the lock was lost
      throw error;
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

  // Every worker calls this. With half of its short interval, even a start that is seconds late blocks no run.
  // With waitForCompletion, the shutdown waits for a report in progress.
  @Cron(`*/${REPORT_SECONDS} * * * * *`, { waitForCompletion: true })
  async write(): Promise<void> {
    let started = false;
    await this.locks.once("report", REPORT_SECONDS * 1000 / 2, { maxHoldMs: REPORT_MAX_HOLD_MS }).run(async (lease) => {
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
    const status = error instanceof LockHeldError ? 409 : 503;
    if (status === 503) Logger.error(error.message);
    host.switchToHttp().getResponse<Response>().status(status).json({ error: error.name });
  }
}

// ioredis would ignore pawl's own parameters and schemes. Such a URL goes to pawl, and needs its binary.
const isStoreUrl = /^\w+[+-]|[?&](quarantine|prefix|retention|allow_eviction)=/.test(REDIS_URL);
const redis = isStoreUrl ? undefined : new Redis(REDIS_URL);
if (redis && !redis.options.password) redis.options.password = process.env.PAWL_PASSWORD;

function createClient(): Client {
  const options = { observer: prometheusObserver(promClient) };
  return redis ? new Client(redis, options) : new Client(REDIS_URL, options);
}

@Module({
  imports: [
    TypeOrmModule.forRoot({ type: "postgres", url: process.env.DATABASE_URL, entities: [Counter, Report] }),
    ScheduleModule.forRoot(),
  ],
  controllers: [AppController],
  providers: [Reports, { provide: Client, useFactory: createClient }],
})
class AppModule implements OnModuleInit, OnApplicationShutdown {
  constructor(private readonly locks: Client, private readonly db: DataSource) {}

  // Use migrations in a real service. The lock keeps workers from creating the tables concurrently.
  async onModuleInit(): Promise<void> {
    await this.locks.mutex("schema").run(async () => {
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
