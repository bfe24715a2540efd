using System.Data.Common;
using Dapper;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;

namespace GrainKeeper.Client.Tests.Transactions;

/// <summary>The interceptors of <see cref="HotelEndpoints"/>. It matters which methods each overrides.</summary>
internal static class HotelInterceptors
{
    /// <summary>Sets the session up, and relies on the pool to reset it.</summary>
    internal class SetUp(Func<HotelVisit> visit, Tenancy tenancy) : DbConnectionInterceptor
    {
        protected string Undo => visit().Databases.Choose(tenancy, null);

        public override Task ConnectionOpenedAsync(
            DbConnection connection, ConnectionEndEventData eventData, CancellationToken cancellationToken = default) =>
            visit().Tenant is null ? Task.CompletedTask : connection.ExecuteAsync(visit().Choose(tenancy));
    }

    internal sealed class SetUpAndUndo(Func<HotelVisit> visit, Tenancy tenancy) : SetUp(visit, tenancy)
    {
        public override async ValueTask<InterceptionResult> ConnectionClosingAsync(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result)
        {
            await connection.ExecuteAsync(Undo);
            return result;
        }
    }

    internal sealed class BlockingSetUp(HotelVisit visit, Tenancy tenancy) : DbConnectionInterceptor
    {
        public override void ConnectionOpened(DbConnection connection, ConnectionEndEventData eventData) =>
            connection.Execute(visit.Choose(tenancy));

        public override InterceptionResult ConnectionClosing(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result)
        {
            connection.Execute(visit.Databases.Choose(tenancy, null));
            return result;
        }
    }

    /// <summary>Sets the session up, and only counts the closings.</summary>
    internal sealed class SetUpAndCount(HotelVisit visit) : SetUp(() => visit, Tenancy.Setting)
    {
        public override ValueTask<InterceptionResult> ConnectionClosingAsync(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result)
        {
            visit.Notes.Add("closed");
            return new(result);
        }
    }

    internal sealed class Route(HotelVisit visit) : DbConnectionInterceptor
    {
        public override InterceptionResult ConnectionOpening(
            DbConnection connection, ConnectionEventData eventData, InterceptionResult result)
        {
            connection.ConnectionString = visit.Text;
            return result;
        }

        public override async ValueTask<InterceptionResult> ConnectionOpeningAsync(
            DbConnection connection,
            ConnectionEventData eventData,
            InterceptionResult result,
            CancellationToken cancellationToken = default)
        {
            await Task.Yield();
            return ConnectionOpening(connection, eventData, result);
        }
    }

    internal sealed class BeforeCommand(Func<DbCommand, Task> step) : DbCommandInterceptor
    {
        public override async ValueTask<InterceptionResult<DbDataReader>> ReaderExecutingAsync(
            DbCommand command,
            CommandEventData eventData,
            InterceptionResult<DbDataReader> result,
            CancellationToken cancellationToken = default)
        {
            await step(command);
            return result;
        }
    }

    internal sealed class BeforeSave(Func<DbContext, Task> step) : SaveChangesInterceptor
    {
        public override async ValueTask<InterceptionResult<int>> SavingChangesAsync(
            DbContextEventData eventData, InterceptionResult<int> result, CancellationToken cancellationToken = default)
        {
            await step(eventData.Context!);
            return result;
        }
    }

    internal sealed class AfterSave(Func<DbContext, Task> step) : SaveChangesInterceptor
    {
        public override async ValueTask<int> SavedChangesAsync(
            SaveChangesCompletedEventData eventData, int result, CancellationToken cancellationToken = default)
        {
            await step(eventData.Context!);
            return result;
        }
    }

    internal sealed class BeforeCommit(HotelVisit visit) : DbTransactionInterceptor
    {
        public override ValueTask<InterceptionResult> TransactionCommittingAsync(
            DbTransaction transaction,
            TransactionEventData eventData,
            InterceptionResult result,
            CancellationToken cancellationToken = default)
        {
            visit.Notes.Add("published");
            return new(result);
        }
    }
}
