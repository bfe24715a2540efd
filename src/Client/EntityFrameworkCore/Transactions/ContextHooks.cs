using System.Data;
using System.Data.Common;
using System.Reflection;
using System.Runtime.CompilerServices;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Storage;

namespace GrainKeeper.Client.Transactions;

/// <summary>The six internals of EF Core and ADO.NET that a joining context needs.</summary>
/// <remarks>
/// RelationalConnectionDiagnosticsLogger runs before and after the program's interceptors of connections, and
/// RelationalDatabaseFacadeDependencies notices GetDbConnection(). Two fields of RelationalConnection swap the
/// connection without disposing of one. A field of DbContext shows whether the work has used the context, and that of
/// DbConnection.StateChange finds handlers, which a clone would lack. All are checked when a host with a recovery
/// worker starts, and in UseGrainKeeperTransactions.
/// </remarks>
internal static class ContextHooks
{
    // SetDbConnection would dispose of the previous connection, and forget the connection string and the timeout.
    private static readonly FieldInfo? _connection = Find(typeof(RelationalConnection), "_connection");
    private static readonly FieldInfo? _isOwned = Find(typeof(RelationalConnection), "_connectionOwned");
    private static readonly FieldInfo? _services = Find(typeof(DbContext), "_contextServices");
    private static readonly FieldInfo? _handlers = Find(typeof(DbConnection), nameof(DbConnection.StateChange));

    /// <summary>The name of each hook, and whether it exists as expected.</summary>
    public static IReadOnlyList<(string Name, bool Exists)> All { get; } =
    [
        ("RelationalConnection._connection", _connection?.FieldType == typeof(DbConnection)),
        ("RelationalConnection._connectionOwned", _isOwned?.FieldType == typeof(bool)),
        ("DbContext._contextServices", _services is { FieldType.IsInterface: true }),
        ("DbConnection.StateChange", _handlers?.FieldType == typeof(StateChangeEventHandler)),
        ("RelationalConnectionDiagnosticsLogger", Compiles(() => typeof(ConnectionOpenings))),
        ("RelationalDatabaseFacadeDependencies", Compiles(() => typeof(JoiningFacade))),
    ];

    /// <summary>Throws unless all hooks exist.</summary>
    /// <exception cref="NotSupportedException">A hook is missing.</exception>
    public static void Require() => RequireAll(All);

    /// <inheritdoc cref="Require"/>
    public static void RequireAll(IEnumerable<(string Name, bool Exists)> hooks)
    {
        if (hooks.FirstOrDefault(hook => !hook.Exists).Name is { } missing)
        {
            throw new NotSupportedException(
                $"contexts cannot join transactions, because EF Core {typeof(DbContext).Assembly.GetName().Version} "
                + $"on .NET {Environment.Version} has changed {missing}: use EF Core 10, or upgrade GrainKeeper");
        }
    }

    /// <summary>Replaces the connection of a context, which closes and disposes of one that it owns.</summary>
    public static void Replace(IRelationalConnection of, DbConnection connection, bool isOwned)
    {
        _connection!.SetValue(of, connection);
        _isOwned!.SetValue(of, isOwned);
    }

    public static bool OwnsConnection(IRelationalConnection of) => (bool)_isOwned!.GetValue(of)!;

    /// <summary>Whether <c>OnConfiguring</c> has run.</summary>
    public static bool IsInitialized(DbContext context) => _services!.GetValue(context) is not null;

    /// <summary>Whether the program has subscribed to <see cref="DbConnection.StateChange"/>.</summary>
    public static bool HasHandlers(DbConnection connection) =>
        _handlers!.GetValue(connection) is Delegate all && Array.Exists(
            all.GetInvocationList(), each => each.Method.DeclaringType?.Namespace != typeof(ContextHooks).Namespace);

    private static FieldInfo? Find(Type type, string name) =>
        type.GetField(name, BindingFlags.Instance | BindingFlags.NonPublic);

    /// <summary>Whether a subclass of an internal class still finds its base, and overrides what it means to.</summary>
    private static bool Compiles(Func<Type> load)
    {
        try
        {
            var type = load();
            var own = BindingFlags.Instance | BindingFlags.Public | BindingFlags.DeclaredOnly;
            foreach (var member in type.GetConstructors().Concat<MethodBase>(type.GetMethods(own)))
            {
                RuntimeHelpers.PrepareMethod(member.MethodHandle);
            }

            return type.GetMethods(own).All(method => !method.IsVirtual || method.GetBaseDefinition() != method
                || method.Attributes.HasFlag(MethodAttributes.NewSlot));
        }
        catch (Exception e) when (e is TypeLoadException or MissingMemberException)
        {
            return false;
        }
    }
}
