using System.Diagnostics;
using System.Reflection;
using System.Reflection.Emit;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Architecture.Tests;

/// <summary>The simulation can only run hosts that take their time and randomness from their context.</summary>
public sealed class ProgramContextTests
{
    private const BindingFlags Declared = BindingFlags.Instance | BindingFlags.Static | BindingFlags.Public
        | BindingFlags.NonPublic | BindingFlags.DeclaredOnly;

    // This method creates its source with the context's clock.
    private const string WithOwnClock = "CommitUnderLocksAsync";

    [Fact]
    public void Hosts_of_transactions_use_no_real_clock_and_no_shared_random_numbers()
    {
        var builder = typeof(TransactionBuilder);
        var hosts = builder.Assembly.GetTypes()
            .Where(type => type.Namespace?.StartsWith(builder.Namespace!, StringComparison.Ordinal) == true);

        Assert.Empty(
            from type in hosts
            from method in type.GetMethods(Declared).Concat<MethodBase>(type.GetConstructors(Declared))
            from called in CallsOf(method)
            where IsReal(called) && !(called.Name == "CancelAfter" && method.Name.Contains(WithOwnClock))
            select $"{type.FullName} calls {called.DeclaringType!.Name}.{called.Name}: use ProgramContext");
    }

    private static bool IsReal(MethodBase called) => (called.DeclaringType?.Name, called.Name) switch
    {
        (nameof(Stopwatch) or nameof(Timer), _) => true,
        (nameof(Random), "get_Shared") or (nameof(TimeProvider), "get_System") => true,
        (nameof(Environment), "get_TickCount" or "get_TickCount64") => true,
        (nameof(DateTime) or nameof(DateTimeOffset), "get_Now" or "get_UtcNow") => true,
        (nameof(Task) or "Task`1", "Delay" or "WaitAsync") or (nameof(PeriodicTimer), ".ctor")
            or (nameof(CancellationTokenSource), ".ctor" or "CancelAfter") =>
            called.GetParameters().Select(parameter => parameter.ParameterType).ToList() is var types
            && (types.Contains(typeof(TimeSpan)) || types.Contains(typeof(int)))
            && !types.Contains(typeof(TimeProvider)),
        _ => false,
    };

    /// <summary>Returns the methods of other assemblies that a method calls. The overload shows the clock.</summary>
    private static IEnumerable<MethodBase> CallsOf(MethodBase method)
    {
        const byte MemberReferences = 0x0a;
        short[] calls = [OpCodes.Call.Value, OpCodes.Callvirt.Value, OpCodes.Newobj.Value];
        var code = method.GetMethodBody()?.GetILAsByteArray() ?? [];
        var (ofType, ofMethod) =
            (method.DeclaringType!.GetGenericArguments(), method.IsGenericMethod ? method.GetGenericArguments() : null);
        return Enumerable.Range(0, Math.Max(0, code.Length - sizeof(int)))
            .Where(at => calls.Contains(code[at]) && code[at + 3] == 0 && code[at + 4] == MemberReferences)
            .Select(at => TryResolve(BitConverter.ToInt32(code, at + 1))).OfType<MethodBase>();

        MethodBase? TryResolve(int token)
        {
            try
            {
                return method.Module.ResolveMethod(token, ofType, ofMethod);
            }
            catch (Exception e) when (e is ArgumentException or BadImageFormatException)
            {
                // The bytes are the operand of another instruction.
                return null;
            }
        }
    }
}
