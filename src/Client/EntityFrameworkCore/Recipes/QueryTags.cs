using System.Data.Common;
using System.Text;
using Microsoft.EntityFrameworkCore;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Recipes;

/// <summary>
/// Passes facts about a query to the context that runs it. A query is compiled once for all contexts, so the facts are
/// tags, which become comments in its commands. This interceptor removes them before any other one sees the command,
/// because a program's interceptors may depend on the exact text.
/// </summary>
internal sealed class QueryTags : DbCommandInterceptor, IDbContextOptionsExtension
{
    /// <summary>The tag of a raw query that could write.</summary>
    internal const string MayWrite = Prefix + "may write";

    /// <summary>Precedes the name of a collection that an <c>Include</c> filters or sorts.</summary>
    internal const string Filters = Prefix + "filters ";

    /// <summary>Precedes the name of a navigation in a <c>ThenInclude</c>.</summary>
    internal const string Includes = Prefix + "then includes ";

    private const string Prefix = "GrainKeeper: ";
    private const string Comment = "-- ";

    private static readonly QueryTags _instance = new();

    public DbContextOptionsExtensionInfo Info => field ??= new ExtensionInfo(this);

    internal static void AddTo(DbContextOptionsBuilder options) =>
        ((IDbContextOptionsBuilderInfrastructure)options).AddOrUpdateExtension(_instance);

    // EF Core runs the interceptors of its own services before those of the options.
    public void ApplyServices(IServiceCollection services) =>
        services.Insert(0, ServiceDescriptor.Singleton<IInterceptor>(this));

    public void Validate(IDbContextOptions options)
    {
    }

    public override DbCommand CommandInitialized(CommandEndEventData eventData, DbCommand result)
    {
        if (eventData is not { Context: { } context, CommandSource: not CommandSource.SaveChanges })
        {
            return result;
        }

        var isQuery = eventData.ExecuteMethod == DbCommandMethod.ExecuteReader;
        (isQuery ? GuardedContext.Of(context) : null)?.History.ForgetIfCleared();
        foreach (var tag in Remove(result))
        {
            var guard = GuardedContext.For(context);
            if (tag == MayWrite)
            {
                guard.NoteMayWrite(eventData.CommandId);
            }
            else if (isQuery && tag.StartsWith(Filters, StringComparison.Ordinal))
            {
                guard.History.Filtered.Add(tag[Filters.Length..]);
            }
            else if (isQuery && tag.StartsWith(Includes, StringComparison.Ordinal))
            {
                guard.History.Nested.Add(tag[Includes.Length..]);
            }
        }

        return result;
    }

    /// <summary>
    /// Removes our tags, and returns them. EF Core writes all tags together, and then an empty line. A program's SQL
    /// generator may put other text before them. What looks like a tag within a literal counts too, but stays.
    /// </summary>
    private static List<string> Remove(DbCommand command)
    {
        var (text, tags) = (command.CommandText, new List<string>());
        if (!text.Contains(Comment + Prefix, StringComparison.Ordinal))
        {
            return tags;
        }

        var kept = new StringBuilder(text.Length);
        var (isInLiteral, hasOwnTag, followsOurs) = (false, false, false);
        foreach (var line in text.Split(Environment.NewLine))
        {
            var start = line.IndexOf(Comment + Prefix, StringComparison.Ordinal);
            var comment = FindComment(line, ref isInLiteral);
            tags.AddRange(start < 0 ? [] : [line[(start + Comment.Length)..]]);
            var isOurs = start >= 0 && start == comment;
            if (isOurs)
            {
                kept.Append(line, 0, start);
            }
            else if (line.Length > 0 || hasOwnTag || !followsOurs)
            {
                kept.AppendLine(line);
            }

            (hasOwnTag, followsOurs) = (isOurs ? hasOwnTag : comment >= 0, isOurs);
        }

        command.CommandText = kept.ToString(0, Math.Max(0, kept.Length - Environment.NewLine.Length));
        return tags;
    }

    /// <summary>Returns the position of a line's comment, or -1.</summary>
    private static int FindComment(string line, ref bool isInLiteral)
    {
        for (var i = 0; i < line.Length; i++)
        {
            if (!isInLiteral && line.AsSpan(i).StartsWith(Comment))
            {
                return i;
            }

            isInLiteral ^= line[i] == '\'';
        }

        return -1;
    }

    private sealed class ExtensionInfo(QueryTags extension) : DbContextOptionsExtensionInfo(extension)
    {
        public override bool IsDatabaseProvider => false;

        public override string LogFragment => string.Empty;

        public override int GetServiceProviderHashCode() => 0;

        public override bool ShouldUseSameServiceProvider(DbContextOptionsExtensionInfo other) =>
            other is ExtensionInfo;

        public override void PopulateDebugInfo(IDictionary<string, string> debugInfo) =>
            debugInfo["GrainKeeper:LockGuard"] = "1";
    }
}
